// The read-only Iceberg REST catalog. Source:
// https://github.com/apache/iceberg/blob/main/open-api/rest-catalog-open-api.yaml
#include "base/hash.h"
#include "catalog/lake.h"
#include "catalog/latest.h"
#include "iceberg/file_names.h"

namespace queen::catalog {
namespace {

// Clients do not call what is not listed.
constexpr std::string_view kEndpoints[] = {"GET /v1/{prefix}/namespaces",
                                           "GET /v1/{prefix}/namespaces/{namespace}",
                                           "HEAD /v1/{prefix}/namespaces/{namespace}",
                                           "GET /v1/{prefix}/namespaces/{namespace}/tables",
                                           "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
                                           "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
                                           "POST /v1/{prefix}/namespaces/{namespace}/tables/{table}/metrics"};

using Properties = std::vector<std::pair<std::string_view, std::string_view>>;
using NamespaceName = std::array<std::string_view, 1>;
constexpr wire::Rule kNextPageToken = field("next_page_token").named("next-page-token");

struct IcebergException {
  std::string message;
  std::string_view type;  // the name of a Java exception
  int code;
};
BOOST_DESCRIBE_STRUCT(IcebergException, (), (message, type, code))

struct IcebergError {
  IcebergException error;
};
BOOST_DESCRIBE_STRUCT(IcebergError, (), (error))

constexpr ErrorCode kNoSuchNamespace = ErrorCode::lake_not_configured,
                    kNoSuchTable = ErrorCode::queue_not_mirrored;

http::Response iceberg_error(const RequestError& error) {
  IcebergException out{to_valid_utf8(error.error), "ServiceUnavailableException", http_status(error.code)};
  if (error.code == kNoSuchNamespace) out.type = "NoSuchNamespaceException";
  if (error.code == kNoSuchTable) out.type = "NoSuchTableException";
  if (error.code == ErrorCode::bad_request) out.type = "BadRequestException";
  if (out.code == 403) out.type = "ForbiddenException";
  return api::with_retry_after(api::json_response(out.code, IcebergError{out}),
                               retry_after_seconds(error.code));
}

// Errors: `missing`, unless the tenant has the namespace `name`; lake_unavailable.
RequestResult<Lake> find_namespace(const Request& request, std::string_view name,
                                   ErrorCode missing = kNoSuchNamespace) {
  auto lake = Lake::of(request);
  if (!lake && lake.error().code == ErrorCode::lake_unavailable) return lake;
  if (name != kNamespace && name != kLatestNamespace)
    return RequestError{missing,
                        fmt::format("the namespace {} does not exist; tables are in the namespaces {} and {}",
                                    request::quoted_excerpt(name), kNamespace, kLatestNamespace)};
  if (!lake || !lake->has_tables())
    return RequestError{
        missing,
        "no S3 sink writes Iceberg tables for these queues; set QUEEN_S3_TABLE=iceberg, or the "
        "field table of the tenant's sink"};
  if (const auto refusal = check_maintenance(*lake); refusal && name == kLatestNamespace)
    return RequestError{missing, "there are no latest tables while " + refusal->error};
  return lake;
}

struct ConfigQuery {
  static constexpr std::array kFields{field("warehouse", "Any name; the credential selects the tenant.")};
  std::string warehouse;
};
BOOST_DESCRIBE_STRUCT(ConfigQuery, (), (warehouse))

struct CatalogConfig {
  Properties defaults{}, overrides{};
  std::span<const std::string_view> endpoints = kEndpoints;
};
BOOST_DESCRIBE_STRUCT(CatalogConfig, (), (defaults, overrides, endpoints))

Reply<CatalogConfig> get_config(Request& request) {
  const auto lake = find_namespace(request, kNamespace);
  if (!lake && lake.error().code != kNoSuchNamespace) return lake.error();
  if (!lake || lake->settings().is_directory()) return CatalogConfig();
  // DuckDB 2.0 makes a secret of the region alone, which hides the user's and so leads to AWS without keys.
  if (request.http.headers.get("user-agent").starts_with("duckdb/")) return CatalogConfig();

  const sink::UnitSettings& settings = lake->settings();
  // These are defaults and not part of a table's configuration, so that a client that reaches the bucket at
  // another address can override them. Java and PyIceberg have different names for two of them.
  return CatalogConfig{{{"s3.endpoint", settings.endpoint},
                        {"client.region", settings.region},
                        {"s3.region", settings.region},
                        {"s3.path-style-access", settings.path_style ? "true" : "false"},
                        {"s3.force-virtual-addressing", settings.path_style ? "false" : "true"}}};
}

struct IcebergPage {
  static constexpr std::array kFields{field("page_size", "The most results on a page.").range(1),
                                      field("page_token", "The next-page-token of the previous page.")};
  std::optional<std::size_t> page_size;
  std::string page_token;  // the last name of that page, in hex
};
BOOST_DESCRIBE_STRUCT(IcebergPage, (), (page_size, page_token))

struct NamespacesQuery : IcebergPage {
  static constexpr std::array kFields{field("parent", "List the namespaces in this one.")};
  std::string parent;
};
BOOST_DESCRIBE_STRUCT(NamespacesQuery, (IcebergPage), (parent))

struct IcebergNamespaces {
  static constexpr std::array kFields{kNextPageToken};
  std::vector<NamespaceName> namespaces;
  std::optional<std::string> next_page_token;
};
BOOST_DESCRIBE_STRUCT(IcebergNamespaces, (), (namespaces, next_page_token))

Reply<IcebergNamespaces> list_namespaces(Request& request) {
  NamespacesQuery query;
  // NOLINTNEXTLINE(cppcoreguidelines-slicing): the response needs only the RequestError
  if (const auto read = api::read_query(request, query); !read) return read.error();
  const std::string& parent = query.parent;
  const auto lake = find_namespace(request, parent.empty() ? kNamespace : parent);
  if (!lake && (!parent.empty() || lake.error().code != kNoSuchNamespace)) return lake.error();
  IcebergNamespaces out;
  if (!lake || !parent.empty()) return out;

  // The only token that there can be is that of the first name.
  const std::string token = hex_lower(kNamespace);
  if (query.page_token != token) out.namespaces.push_back({kNamespace});
  if (!lake->settings().maintenance) return out;
  if (out.namespaces.size() == query.page_size)
    out.next_page_token = token;
  else
    out.namespaces.push_back({kLatestNamespace});
  return out;
}

struct IcebergNamespace {
  NamespaceName namespace_{kNamespace};
  Properties properties;
};
BOOST_DESCRIBE_STRUCT(IcebergNamespace, (), (namespace_, properties))

Reply<IcebergNamespace> load_namespace(Request& request) {
  if (const auto lake = find_namespace(request, request.param("namespace")); !lake) return lake.error();
  return IcebergNamespace{.namespace_ = {request.param("namespace")}, .properties = {}};
}

Reply<> namespace_exists(Request& request) {
  if (const auto lake = find_namespace(request, request.param("namespace")); !lake) return lake.error();
  return http::Response();
}

// A queue has a table once its commit pointer names a metadata file. Errors: kNoSuchTable, lake_unavailable.
RequestResult<TableMetadata> find_table(const Lake& lake, const std::string& queue) {
  const auto found = lake.pointer(queue);
  if (!found) return RequestError{ErrorCode::lake_unavailable, found.error().what};
  const CommitPointer pointer = found->value_or(CommitPointer());
  const auto key = iceberg::key_of(pointer.committed.table, lake.settings().bucket);
  if (key && is_metadata_key(lake.path(queue), *key))
    return TableMetadata{pointer.committed.table, *key, pointer.created_us};
  return RequestError{
      kNoSuchTable,
      fmt::format("the table {} does not exist; a queue has a table once the sink has committed a "
                  "window of it with the current settings",
                  request::quoted_excerpt(queue))};
}

// Returns the queue's table in the namespace of the request's path.
RequestResult<TableMetadata> find_in_namespace(const Request& request, const Lake& lake,
                                               const std::string& queue) {
  if (request.param("namespace") == kNamespace) return find_table(lake, queue);
  return find_latest_table(lake, LatestRows::of(lake, queue));
}

// Iceberg's Java client encodes a space in a path as `+`, and a plus sign as `%2B`. The history tables decide
// which queue a name stands for, so it is the same in both namespaces.
RequestResult<TableMetadata> find_requested_table(const Request& request, const Lake& lake) {
  const std::string_view path = request.http.path;
  const std::string &literal = request.param("table"),
                    spaced = percent_decode(path.substr(path.rfind('/') + 1), PlusIs::space);
  const query::Visibility visible = api::visible_to(request);
  const bool is_spaced =
      spaced != literal && visible({spaced}) && !(visible({literal}) && find_table(lake, literal));
  const std::string& name = is_spaced ? spaced : literal;

  // A distinct name stays valid when the older table is dropped.
  const std::string stem = name.substr(0, name.rfind(kTableNameSeparator));
  const bool is_distinct =
      Lake::distinct_table_name(stem) == name && !(visible({name}) && find_table(lake, name));
  const std::string& queue = is_distinct ? stem : name;
  if (auto refusal = request.authorize(api::Action::read, api::Resource::messages(queue))) return *refusal;

  auto table = find_in_namespace(request, lake, queue);
  if (const std::string own = table && !is_distinct ? lake.table_name(queue) : name; own != name)
    return RequestError{kNoSuchTable, fmt::format("the table of this queue is called {}, because an older "
                                                  "table's name differs from the queue's only in case",
                                                  request::quoted_excerpt(own))};
  return table;
}

struct TableIdentifier {
  NamespaceName namespace_{kNamespace};
  std::string_view name;
};
BOOST_DESCRIBE_STRUCT(TableIdentifier, (), (namespace_, name))

struct IcebergTables {
  static constexpr std::array kFields{kNextPageToken};
  std::vector<TableIdentifier> identifiers;
  std::optional<std::string> next_page_token;
};
BOOST_DESCRIBE_STRUCT(IcebergTables, (), (identifiers, next_page_token))

Reply<IcebergTables> list_tables(Request& request) {
  IcebergPage page;
  // NOLINTNEXTLINE(cppcoreguidelines-slicing): the response needs only the RequestError
  if (const auto read = api::read_query(request, page); !read) return read.error();
  const auto after = hex_decode(page.page_token);
  if (!after) return api::bad_request("pageToken must be the next-page-token of an earlier response");
  const auto lake = find_namespace(request, request.param("namespace"));
  if (!lake) return lake.error();

  // The empty table of a source has no history table.
  std::vector<std::string> committed = lake->committed_queues();
  if (request.param("namespace") == kLatestNamespace) {
    std::ranges::move(lake->live_queues(), std::back_inserter(committed));
    std::ranges::sort(committed);
    committed.erase(std::ranges::unique(committed).begin(), committed.end());
  }
  const std::map<std::string, std::string> other_names = lake->other_table_names(committed);
  const auto queues =
      api::visible_rows(request, std::move(committed), [](const auto& name) { return api::RowPlace{name}; });
  IcebergTables out;
  auto next = std::ranges::upper_bound(queues, *after);
  for (; next != queues.end() && out.identifiers.size() != page.page_size; ++next)
    if (find_in_namespace(request, *lake, *next))
      out.identifiers.push_back({.namespace_ = {request.param("namespace")},
                                 .name = other_names.contains(*next) ? other_names.at(*next) : *next});
  if (next != queues.end()) out.next_page_token = hex_lower(*std::prev(next));
  return out;
}

// The text is copied into the response, so it must be one object.
// NOLINTNEXTLINE(performance-unnecessary-value-param): the signature of ObjectReader::Read::convert
Result<std::string> check_metadata(const std::string& key, Bytes object, std::uint64_t bytes_max) {
  if (!iceberg::matches_name(key, object))
    return Error{Errc::corrupt, "it does not have the checksum in its name"};
  auto json = iceberg::metadata_json(object, bytes_max);
  if (!json) return json;
  const auto value = request::body_value(*json);
  if (!value || value->kind != JsonKind::object) return Error{Errc::corrupt, "it is not a JSON object"};
  return json;
}

struct TableQuery {
  static constexpr std::array kFields{field("snapshots", "all or refs; both return every snapshot.")};
  std::string snapshots;
};
BOOST_DESCRIBE_STRUCT(TableQuery, (), (snapshots))

struct IcebergTable {
  static constexpr std::array kFields{field("location").named("metadata-location")};
  std::string_view location;
  JsonValue metadata;
  Properties config{};
};
BOOST_DESCRIBE_STRUCT(IcebergTable, (), (location, metadata, config))

Task<Reply<IcebergTable>> load_table(Request& request) {
  auto lake = find_namespace(request, request.param("namespace"), kNoSuchTable);
  if (!lake) co_return lake.error();
  const auto table = find_requested_table(request, *lake);
  if (!table) co_return table.error();
  // A metadata key never gets two contents, so the location identifies the response.
  const std::string etag = '"' + hex_lower(xxh3_128(table->location).view()) + '"';
  http::Response response = api::text_response(304, "");
  if (request.http.headers.get("if-none-match") != etag) {
    ObjectReader::Read read{nullptr, {table->key}, table->created_us, check_metadata};
    const auto objects = co_await std::move(*lake).download(std::move(read));
    if (!objects) co_return objects.error();
    const ObjectReader::Object& metadata = objects->front();
    if (!metadata)
      co_return RequestError{ErrorCode::lake_unavailable,
                             fmt::format("{} cannot be used: {}", table->location, metadata.error().what)};
    response = api::json_response(200, IcebergTable{table->location, wire::raw(**metadata)});
  }
  response.headers.emplace_back("ETag", etag);
  co_return response;
}

Reply<> table_exists(Request& request) {
  const auto lake = find_namespace(request, request.param("namespace"), kNoSuchTable);
  if (!lake) return lake.error();
  if (const auto table = find_requested_table(request, *lake); !table) return table.error();
  return http::Response();
}

// Engines report every scan, and log a warning if that fails.
Reply<> accept_metrics(Request&) {
  return http::Response();
}

Reply<IcebergError> reject_operation(Request& request) {
  const char* message =
      request.param("path") == "oauth/tokens"
          ? "this catalog issues no tokens; give the client a Queen token or API key as its bearer token"
          : "this catalog is read-only: it lists and loads tables. To add rows, push to the queue; "
            "to add columns, use PUT /api/v1/lake/queues/:queue/columns";
  return IcebergError{{message, "UnsupportedOperationException", 406}};
}

template <auto handler>
api::Route iceberg_route(http::Method method, std::string_view pattern, api::Touches touches,
                         api::Cost cost) {
  api::Route out = route<handler>(method, pattern, api::kRead, touches, cost);
  out.errors(iceberg_error);
  if (method == http::Method::post) out.body_checks(api::BodyChecks::limits);
  if (method == http::Method::head) return out.status(204).responds<void>(404, "It does not exist.");
  if (method != http::Method::get) return out;
  if (touches.where == api::Touches::Where::input)
    out.responds<IcebergError>(403, "No grant or role allows reading the queue.");
  return out.responds<IcebergError>(404, "There is no such namespace or table.")
      .responds<IcebergError>(503, "The bucket or the settings of the sink are unavailable.");
}

}  // namespace

bool is_metadata_key(const sink::LakePath& path, std::string_view key) {
  return is_metadata_key_in(sink::table_key(path), key);
}

bool is_metadata_key_in(const std::string& folder, std::string_view key) {
  constexpr std::size_t kKeyBytesMax = 1024;
  const std::string prefix = folder + "/metadata/";
  if (key.size() > kKeyBytesMax || !key.starts_with(prefix) || !key.ends_with(".metadata.json")) return false;
  // Some object stores resolve `..`, backslashes or escapes in a key.
  return key.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-.", prefix.size()) == key.npos;
}

std::vector<api::Route> iceberg_routes() {
  using enum http::Method;
  using enum api::Cost;
  constexpr std::string_view kNamespaces =
      "`queen` has the history tables, if the sink writes any, and `latest` the tables of latest rows.";
  constexpr std::string_view kTables =
      "A queue has a table in `queen` once the sink has committed a window of it, and one in `latest` once "
      "that is turned on and built.";
  return {
      iceberg_route<get_config>(get, "/iceberg/v1/config", api::kNoResource, bounded)
          .query<ConfigQuery>()
          .describe("icebergGetConfig", "Show the catalog's configuration", "It has no credentials."),
      iceberg_route<list_namespaces>(get, "/iceberg/v1/namespaces", api::kNoResource, bounded)
          .query<NamespacesQuery>()
          .describe("icebergListNamespaces", "List namespaces", kNamespaces),
      iceberg_route<load_namespace>(get, "/iceberg/v1/namespaces/:namespace", api::kNoResource, bounded)
          .describe("icebergLoadNamespace", "Load a namespace", kNamespaces),
      iceberg_route<namespace_exists>(head, "/iceberg/v1/namespaces/:namespace", api::kNoResource, bounded)
          .describe("icebergNamespaceExists", "Check that a namespace exists", kNamespaces),
      iceberg_route<list_tables>(get, "/iceberg/v1/namespaces/:namespace/tables", api::kInResults, scan)
          .consistent()
          .query<IcebergPage>()
          .describe("icebergListTables", "List tables", kTables)
          .responds<IcebergError>(400, "A parameter is invalid."),
      iceberg_route<load_table>(get, "/iceberg/v1/namespaces/:namespace/tables/:table", api::kInInput,
                                bounded)
          .consistent()
          .query<TableQuery>()
          .describe("icebergLoadTable", "Load a table", kTables)
          .responds<void>(304, "If-None-Match has the current ETag."),
      iceberg_route<table_exists>(head, "/iceberg/v1/namespaces/:namespace/tables/:table", api::kInInput,
                                  bounded)
          .consistent()
          .describe("icebergTableExists", "Check that a table exists", kTables),
      iceberg_route<accept_metrics>(post, "/iceberg/v1/namespaces/:namespace/tables/:table/metrics",
                                    api::kNoResource, bounded)
          .status(204)
          .describe("icebergReportMetrics", "Report a scan", "The report is accepted and discarded."),
      iceberg_route<reject_operation>(post, "/iceberg/v1/*path", api::kNoResource, bounded)
          .status(406)
          .describe("icebergRejectWrite", "Reject any other change", "The catalog is read-only."),
      iceberg_route<reject_operation>(del, "/iceberg/v1/*path", api::kNoResource, bounded)
          .status(406)
          .describe("icebergRejectDelete", "Reject any deletion", "The catalog is read-only."),
  };
}

}  // namespace queen::catalog
