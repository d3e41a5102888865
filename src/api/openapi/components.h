// The shared OpenAPI schemas and error responses, embedded from components.json at build time.
#pragma once

#include <string>

namespace queen::api {

const std::string& openapi_components();  // a JSON object

}  // namespace queen::api
