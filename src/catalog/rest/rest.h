// The handlers of the read-only Iceberg REST catalog. Source:
// https://github.com/apache/iceberg/blob/main/open-api/rest-catalog-open-api.yaml
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "catalog/lake_request.h"

namespace queen::catalog {

// The only namespace. It holds a table for each queue, under the queue's name.
inline constexpr std::string_view kNamespace = "queen";

void get_config(LakeRequest request);
void list_namespaces(LakeRequest request);
void load_namespace(LakeRequest request);
// Call it on an admin thread.
void list_tables(LakeRequest request);
void load_table(LakeRequest request);
void accept_metrics(LakeRequest request);
void reject_operation(LakeRequest request);

// Returns the specification's IcebergErrorResponse. `type` is the name of a Java exception.
http::Response iceberg_error(int status, std::string_view type, std::string_view message);
// Returns a 404 of the given type unless the tenant has the namespace `name`.
std::optional<http::Response> check_namespace(const LakeRequest& request, std::string_view name,
                                              std::string_view type = "NoSuchNamespaceException");

inline bool has_tables(const sink::UnitSettings& settings) {
  return settings.table == sink::TableFormat::iceberg;
}

// Returns whether `key` names table metadata of the queue. The sink's credentials may read the objects of
// other tenants, so a wrong commit pointer (POST /api/v1/system/kv can write one) must not be followed.
bool is_metadata_key(const sink::LakePath& path, std::string_view key);

}  // namespace queen::catalog
