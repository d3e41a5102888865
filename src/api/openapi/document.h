// The OpenAPI 3.1 document of the API, made from the route table (https://spec.openapis.org/oas/v3.1.0).
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "api/common/context.h"
#include "api/openapi/route_doc.h"

namespace queen::api {

// Returns the description of `route`, or null.
const RouteDoc* find_doc(const Route& route);
// Returns the descriptions of all routes.
std::vector<const RouteDoc*> all_docs();

// Returns the document as JSON. Every route must have a RouteDoc.
std::string openapi_document(std::span<const Route> routes, std::string_view version);

}  // namespace queen::api
