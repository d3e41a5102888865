// OpenAPI descriptions of the lake routes and of the Iceberg REST catalog, whose bodies are described by
// Apache Iceberg's own OpenAPI document.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace lake_routes {

using http::Method;

constexpr std::string_view kError = R"({"$ref":"#/components/schemas/Error"})";
constexpr std::string_view kColumns = R"({"$ref":"#/components/schemas/LakeColumns"})";
constexpr ResponseDoc kNoSink{404, "The tenant has no sink, or the sink does not mirror the queue.", kError};

constexpr std::array kStatusResponses = {
    ResponseDoc{200, "The state of the tenant's sink on all nodes that respond within 1.5 s.",
                R"({"$ref":"#/components/schemas/LakeStatus"})"}};
constexpr std::array kWindowsQuery = {
    QueryDoc{"before", R"({"type":"integer","minimum":1})", "List the windows with a lower number."},
    QueryDoc{"limit", R"({"type":"integer","minimum":1,"maximum":200,"default":50})",
             "The number of windows."}};
constexpr std::array kWindowsResponses = {
    ResponseDoc{200, "Committed windows, newest first.", R"({"$ref":"#/components/schemas/LakeWindows"})"},
    kNoSink};
constexpr std::array kColumnsResponses = {ResponseDoc{200, "The columns of the next window.", kColumns},
                                          kNoSink};
constexpr std::array kPutColumnsResponses = {
    ResponseDoc{200, "The columns are stored.", kColumns}, kNoSink,
    ResponseDoc{409, "A column would change, the version is stale, or the sink does not write Parquet.",
                kError}};
constexpr std::array kWriteErrors = {429, 507};
constexpr std::array kLossResponses = {
    ResponseDoc{
        200, "What this request has acknowledged.",
        R"({"type":"object","properties":{"queue":{"type":"string"},"recordsLost":{"type":"integer"},)"
        R"("lossUnknown":{"type":"boolean"}},"required":["queue","recordsLost","lossUnknown"]})"},
    ResponseDoc{404, "The tenant has no sink.", kError}};

constexpr std::string_view kObject = R"({"type":"object"})";
constexpr ResponseDoc kResult{200, "The result that the Iceberg REST specification defines.", kObject};
constexpr ResponseDoc kMissing{404, "There is no such namespace or table.", kObject};
constexpr QueryDoc kPageToken{"pageToken", R"({"type":"string"})",
                              "The next-page-token of the previous page."};
constexpr QueryDoc kPageSize{"pageSize", R"({"type":"integer","minimum":1})", "The most results on a page."};
constexpr std::array kConfigQuery = {
    QueryDoc{"warehouse", R"({"type":"string"})", "Any name; the credential selects the tenant."}};
constexpr std::array kNamespacesQuery = {
    kPageToken, kPageSize, QueryDoc{"parent", R"({"type":"string"})", "List the namespaces in this one."}};
constexpr std::array kTablesQuery = {kPageToken, kPageSize};
constexpr std::array kTableQuery = {QueryDoc{
    "snapshots", R"({"type":"string"})", "all or refs; both return every snapshot that the table keeps."}};
constexpr std::array kResults = {kResult, kMissing};
constexpr std::array kTablesResults = {kResult, kMissing,
                                       ResponseDoc{400, "A parameter is invalid.", kObject}};
constexpr std::array kTableResults = {kResult, kMissing,
                                      ResponseDoc{304, "If-None-Match has the current ETag.", ""},
                                      ResponseDoc{503, "The bucket or the leader is unavailable.", kObject}};
constexpr std::array kExists = {ResponseDoc{204, "It exists.", ""},
                                ResponseDoc{404, "It does not exist.", ""}};
constexpr std::array kAccepted = {ResponseDoc{204, "The report is accepted and discarded.", ""}};
constexpr std::array kUnsupported = {ResponseDoc{406, "The catalog is read-only.", kObject}};

constexpr RouteDoc lake_doc(Method method, std::string_view pattern, std::string_view id,
                            std::string_view summary, std::span<const ResponseDoc> responses,
                            std::span<const QueryDoc> query = {}) {
  return {method, pattern,   id, pattern.starts_with("/iceberg/") ? "iceberg" : "lake", summary, query, "",
          false,  responses, {}};
}

constexpr std::array kDocs = {
    lake_doc(Method::get, "/api/v1/lake", "getLake", "Show the state of the S3 sink", kStatusResponses),
    lake_doc(Method::get, "/api/v1/lake/queues/:queue/windows", "listLakeWindows",
             "List a queue's committed windows", kWindowsResponses, kWindowsQuery),
    lake_doc(Method::get, "/api/v1/lake/queues/:queue/columns", "getLakeColumns",
             "Show a queue's typed columns", kColumnsResponses),
    RouteDoc{Method::put,
             "/api/v1/lake/queues/:queue/columns",
             "putLakeColumns",
             "lake",
             "Add typed columns to a queue",
             {},
             kColumns,
             true,
             kPutColumnsResponses,
             kWriteErrors},
    RouteDoc{Method::del,
             "/api/v1/lake/queues/:queue/loss",
             "acknowledgeLakeLoss",
             "lake",
             "Acknowledge the records that never reached the lake",
             {},
             "",
             false,
             kLossResponses,
             kWriteErrors},
    lake_doc(Method::get, "/iceberg/v1/config", "icebergGetConfig", "Show the catalog's configuration",
             kResults, kConfigQuery),
    lake_doc(Method::get, "/iceberg/v1/namespaces", "icebergListNamespaces", "List namespaces", kResults,
             kNamespacesQuery),
    lake_doc(Method::get, "/iceberg/v1/namespaces/:namespace", "icebergLoadNamespace", "Load a namespace",
             kResults),
    lake_doc(Method::head, "/iceberg/v1/namespaces/:namespace", "icebergNamespaceExists",
             "Check that a namespace exists", kExists),
    lake_doc(Method::get, "/iceberg/v1/namespaces/:namespace/tables", "icebergListTables", "List tables",
             kTablesResults, kTablesQuery),
    lake_doc(Method::get, "/iceberg/v1/namespaces/:namespace/tables/:table", "icebergLoadTable",
             "Load a table", kTableResults, kTableQuery),
    lake_doc(Method::head, "/iceberg/v1/namespaces/:namespace/tables/:table", "icebergTableExists",
             "Check that a table exists", kExists),
    lake_doc(Method::post, "/iceberg/v1/namespaces/:namespace/tables/:table/metrics", "icebergReportMetrics",
             "Report a scan", kAccepted),
    lake_doc(Method::post, "/iceberg/v1/*path", "icebergRejectWrite", "Reject any other change",
             kUnsupported),
    lake_doc(Method::del, "/iceberg/v1/*path", "icebergRejectDelete", "Reject any deletion", kUnsupported),
};

}  // namespace lake_routes

std::span<const RouteDoc> lake_docs() {
  return lake_routes::kDocs;
}

}  // namespace queen::api
