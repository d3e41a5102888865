// OpenAPI descriptions of the backup routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace backup_routes {

using http::Method;

constexpr std::string_view kCreated =
    R"({"type":"object","required":["id","manifest"],"properties":{"id":{"type":"string"},)"
    R"("manifest":{"type":"object","description":"docs/formats/backup.md"}}})";
constexpr ResponseDoc kUnknown{404, "The backup was released, has expired, or belongs to another node.",
                               R"({"$ref":"#/components/schemas/Error"})"};

constexpr std::array kCreateResponses = {
    ResponseDoc{201, "The backup has every write that was acknowledged before the request.", kCreated}};
constexpr std::array kCreateErrors = {429, 507};
constexpr std::array kChunkResponses = {
    ResponseDoc{200, "Up to 1 MiB of the files; see docs/formats/backup.md.", "", "application/octet-stream"},
    kUnknown};
constexpr std::array kReleaseResponses = {ResponseDoc{204, "The node has removed its files.", ""}, kUnknown};

constexpr std::array kDocs = {
    RouteDoc{Method::post,
             "/api/v1/system/backups",
             "createBackup",
             "system",
             "Take a snapshot of the data of all tenants",
             {},
             "",
             false,
             kCreateResponses,
             kCreateErrors},
    RouteDoc{Method::get,
             "/api/v1/system/backups/:id/chunks/:number",
             "readBackupChunk",
             "system",
             "Read a part of a backup",
             {},
             "",
             false,
             kChunkResponses,
             {}},
    RouteDoc{Method::del,
             "/api/v1/system/backups/:id",
             "releaseBackup",
             "system",
             "Release a backup",
             {},
             "",
             false,
             kReleaseResponses,
             {}},
};

}  // namespace backup_routes

std::span<const RouteDoc> backup_docs() {
  return backup_routes::kDocs;
}

}  // namespace queen::api
