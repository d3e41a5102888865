// Lists and loads tables. A queue has a table once its commit pointer names a metadata file.
#include <algorithm>

#include "api/common/names.h"
#include "api/common/query.h"
#include "base/hash.h"
#include "catalog/rest/rest.h"
#include "iceberg/file_names.h"
#include "json/writer.h"

namespace queen::catalog {
namespace {

constexpr std::string_view kNoSuchTable = "NoSuchTableException";

http::Response catalog_unavailable(std::string_view message) {
  return iceberg_error(503, "ServiceUnavailableException", message);
}

struct Table {
  std::string location, key;  // of the current metadata file
  std::int64_t created_us = 0;
};

// Errors: not_found, corrupt.
Result<Table> find_table(const LakeRequest& request, const std::string& queue) {
  const auto found = request.rows().pointer(queue);
  if (!found) return found.error();
  const CommitPointer pointer = found->value_or(CommitPointer());
  const auto key = iceberg::key_of(pointer.committed.table, request.lake->settings().bucket);
  if (key && is_metadata_key(request.lake->path(queue), *key))
    return Table{pointer.committed.table, *key, pointer.created_us};
  return Error{Errc::not_found,
               fmt::format("the table {} does not exist; a queue has a table once the sink has committed a "
                           "window of it with the current settings",
                           api::quoted_excerpt(queue))};
}

// Iceberg's Java client encodes a space in a path as `+`, and a plus sign as `%2B`.
Result<Table> find_requested_table(const LakeRequest& request) {
  const http::Request& http = request.http();
  auto table = find_table(request, http.params.at(1));
  const std::string_view segment = std::string_view(http.path).substr(http.path.rfind('/') + 1);
  if (table || segment.find('+') == std::string_view::npos) return table;
  return find_table(request, percent_decode(segment, PlusIs::space));
}

// The text is copied into the response, so it must be one object.
Result<std::string> check_metadata(const std::string& key, Bytes object) {
  if (!iceberg::matches_name(key, object))
    return Error{Errc::corrupt, "it does not have the checksum in its name"};
  const auto value = api::body_value(object);
  if (!value || value->kind != JsonKind::object) return Error{Errc::corrupt, "it is not a JSON object"};
  return object;
}

http::Response load_table_response(const std::string& location, const std::string& etag,
                                   const Result<std::vector<ObjectReader::Object>>& objects) {
  if (!objects) return catalog_unavailable(objects.error().what);
  const ObjectReader::Object& metadata = objects->front();
  if (!metadata)
    return catalog_unavailable(fmt::format("{} cannot be used: {}", location, metadata.error().what));
  JsonObject out;
  out.text("metadata-location", location).raw("metadata", **metadata).raw("config", "{}");
  http::Response response = api::json_response(200, out.str());
  response.headers.emplace_back("ETag", etag);
  return response;
}

}  // namespace

bool is_metadata_key(const sink::LakePath& path, std::string_view key) {
  const auto is_below = [key](const sink::LakePath& root) {
    const std::string prefix = sink::table_key(root) + "/metadata/";
    if (!key.starts_with(prefix)) return false;
    // Some object stores resolve `..`, backslashes or escapes in a key.
    return key.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-.", prefix.size()) ==
           std::string_view::npos;
  };
  constexpr std::size_t kKeyBytesMax = 1024;
  const auto full = sink::unshortened(path);
  return key.size() <= kKeyBytesMax && key.ends_with(".metadata.json") &&
         (is_below(path) || (full && is_below(*full)));
}

// A page token is the last name of the page, in hex.
void list_tables(LakeRequest request) {
  api::Query query([&](std::string_view name) { return request.http().query_value(name); });
  const std::int64_t size = query.integer("pageSize").value_or(INT64_MAX);
  const auto after = hex_decode(query.text("pageToken").value_or(""));
  if (size < 1) query.fail("pageSize", "at least 1");
  if (!after) query.fail("pageToken", "the next-page-token of an earlier response");
  if (!query.error().empty()) return request.send(iceberg_error(400, "BadRequestException", query.error()));
  if (auto missing = check_namespace(request, request.http().params.at(0)))
    return request.send(*std::move(missing));

  const std::vector<std::string> queues = request.rows().committed_queues();
  std::string text;
  JsonWriter out(text);
  out.open('{').name("identifiers").open('[');
  auto next = std::ranges::upper_bound(queues, *after);
  for (std::int64_t listed = 0; next != queues.end() && listed < size; ++next) {
    if (!find_table(request, *next)) continue;
    out.open('{').name("namespace").open('[').text(kNamespace).close(']').name("name").text(*next).close('}');
    ++listed;
  }
  out.close(']').name("next-page-token");
  out.text_or_null(next == queues.end() ? std::nullopt : std::optional(hex_lower(*std::prev(next))))
      .close('}');
  request.send(api::json_response(200, std::move(text)));
}

void load_table(LakeRequest request) {
  if (auto missing = check_namespace(request, request.http().params.at(0), kNoSuchTable))
    return request.send(*std::move(missing));
  const auto table = find_requested_table(request);
  if (!table)
    return request.send(table.error().code == Errc::not_found
                            ? iceberg_error(404, kNoSuchTable, table.error().what)
                            : catalog_unavailable(table.error().what));
  if (request.http().method == http::Method::head) return request.send(api::json_response(204, ""));
  const std::string& location = table->location;
  // A metadata key never gets two contents, so the location identifies the response.
  const std::string etag = '"' + hex_lower(xxh3_128(location).view()) + '"';
  if (request.http().headers.get("if-none-match") == etag) {
    http::Response unchanged = api::json_response(304, "");
    unchanged.headers.emplace_back("ETag", etag);
    return request.send(std::move(unchanged));
  }
  request.objects->read({request.lake, {table->key}, table->created_us, check_metadata},
                        request.context->deadlines,
                        [reply = std::move(request.inbound.reply), location, etag](const auto& objects) {
                          reply->send(load_table_response(location, etag, objects));
                        });
}

}  // namespace queen::catalog
