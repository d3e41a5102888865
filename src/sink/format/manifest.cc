#include "sink/format/manifest.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/text.h"
#include "json/field_reader.h"

namespace queen::sink {
namespace {

constexpr std::string_view kWhat = "the manifest";
// Keys and bounds are copied into the Iceberg table, which would otherwise grow without limit.
constexpr std::size_t kManifestKeyBytesMax = 1024, kManifestBoundBytesMax = 2 * lake::kBoundBytesMax;

template <class T, class Append>
void append_list(std::string& out, const std::vector<T>& items, const Append& append) {
  out += '[';
  bool first = true;
  for (const T& item : items) {
    if (!first) out += ',';
    first = false;
    append(out, item);
  }
  out += ']';
}

void append_statistics(std::string& out, const lake::ColumnStatistics& column) {
  out += fmt::format(R"({{"id":{},"bytes":{},"nulls":{})", column.field_id, column.stored_bytes,
                     column.null_count);
  if (column.lower_bound) out += fmt::format(R"(,"lower":"{}")", hex_lower(*column.lower_bound));
  if (column.upper_bound) out += fmt::format(R"(,"upper":"{}")", hex_lower(*column.upper_bound));
  out += '}';
}

void append_object(std::string& out, const ManifestObject& object) {
  out += fmt::format(R"({{"key":{},"bytes":{},"records":{},"sha256":{})", json_string(object.key),
                     object.bytes, object.records, json_string(object.sha256));
  if (object.run)
    out += fmt::format(R"(,"partition":{},"firstOffset":{},"lastOffset":{})",
                       json_string(object.run->partition), object.run->first_offset, object.run->last_offset);
  if (!object.statistics.empty()) {
    out += R"(,"statistics":)";
    append_list(out, object.statistics, append_statistics);
  }
  out += '}';
}

void read_statistics(FieldReader& fields, ManifestObject& object) {
  fields.each("statistics", [&](FieldReader& item) {
    const std::int64_t id = item.integer("id");
    const int previous_id = object.statistics.empty() ? 0 : object.statistics.back().field_id;
    if (id <= previous_id || id >= lake::typed_field_id(lake::kColumnsMax)) item.fail("has an invalid id");
    lake::ColumnStatistics& column = object.statistics.emplace_back();
    column.field_id = static_cast<int>(id);
    column.stored_bytes = item.integer("bytes");
    column.value_count = static_cast<std::int64_t>(object.records);
    column.null_count = item.integer("nulls");
    if (item.has("lower")) column.lower_bound = item.hex("lower");
    if (item.has("upper")) column.upper_bound = item.hex("upper");
    for (const auto* bound : {&column.lower_bound, &column.upper_bound})
      if (*bound && (*bound)->size() > kManifestBoundBytesMax) item.fail("has a bound that is too long");
  });
}

void read_misfits(FieldReader& fields, Manifest& manifest) {
  if (const auto counts = fields.array("misfits"))
    for (const simdjson::dom::element count : *counts)
      if (count.get(manifest.misfits.emplace_back()) != simdjson::SUCCESS) fields.fail("has invalid misfits");
  if (manifest.misfits.size() != manifest.columns.size()) fields.fail("lacks the misfits of a column");
}

Result<ManifestObject> parse_object(simdjson::dom::element element) {
  FieldReader fields("an object of the manifest", element);
  ManifestObject object;
  object.key = fields.text("key");
  if (object.key.size() > kManifestKeyBytesMax) fields.fail("has a key that is too long");
  object.bytes = fields.count("bytes");
  object.records = fields.count("records");
  object.sha256 = fields.text("sha256");
  if (fields.has("partition"))
    object.run =
        PartitionRun{fields.text("partition"), fields.count("firstOffset"), fields.count("lastOffset")};
  if (fields.has("statistics")) read_statistics(fields, object);
  if (auto status = fields.status(); !status) return std::move(status).error();
  return object;
}

Result<LostRange> parse_lost(simdjson::dom::element element) {
  FieldReader fields("a lost range of the manifest", element);
  LostRange range{fields.text("partition"), fields.count("from"), fields.count("to")};
  if (fields.has("createdAt")) range.ts_min = range.ts_max = fields.integer("createdAt");
  if (range.to < range.from) fields.fail("ends before it begins");
  if (auto status = fields.status(); !status) return std::move(status).error();
  return range;
}

template <class T, class Parse>
void read_list(FieldReader& fields, std::string_view field, std::vector<T>& into, const Parse& parse) {
  const auto list = fields.array(field);
  if (!list) return;
  for (const simdjson::dom::element element : *list) {
    auto item = parse(element);
    if (!item) return fields.fail("is invalid: " + item.error().what);
    into.push_back(*std::move(item));
  }
}

}  // namespace

std::string encode(const Manifest& manifest) {
  std::string out = fmt::format(
      R"({{"sink":{},"tenant":{},"queue":{},"k":{},"tStart":{},"tEnd":{},"format":{},"compression":{},"layout":{})",
      json_string(manifest.sink), json_string(manifest.tenant), json_string(manifest.queue),
      manifest.bounds.k, manifest.bounds.t_start, manifest.bounds.t_end, json_string(manifest.format),
      json_string(manifest.compression), json_string(manifest.layout));
  out += R"(,"objects":)";
  append_list(out, manifest.objects, append_object);
  out += fmt::format(R"(,"records":{},"bytes":{},"partitions":{})", manifest.records, manifest.bytes,
                     manifest.partitions);
  if (manifest.min_ts) out += fmt::format(R"(,"minTs":{})", *manifest.min_ts);
  if (manifest.max_ts) out += fmt::format(R"(,"maxTs":{})", *manifest.max_ts);
  out += R"(,"lost":)";
  append_list(out, manifest.lost, [](std::string& to, const LostRange& range) {
    to += fmt::format(R"({{"partition":{},"from":{},"to":{})", json_string(range.partition), range.from,
                      range.to);
    if (range.ts_min != 0) to += fmt::format(R"(,"createdAt":{})", range.ts_min);
    to += '}';
  });
  if (!manifest.columns.empty())
    out += fmt::format(R"(,"columns":{},"misfits":[{}])", lake::encode_columns(manifest.columns),
                       fmt::join(manifest.misfits, ","));
  if (!manifest.previous.empty()) out += R"(,"previous":)" + json_string(manifest.previous);
  const std::int64_t whole_ms = manifest.committed_at_us / 1000 * 1000;
  out +=
      fmt::format(R"(,"writer":{},"committedAt":"{}"}})", json_string(manifest.writer), iso_micros(whole_ms));
  return out;
}

Result<Manifest> parse_manifest(std::string_view json) {
  simdjson::dom::parser parser;
  auto document = parse_json(parser, json, kWhat);
  if (!document) return std::move(document).error();
  FieldReader fields(std::string(kWhat), *document);
  Manifest manifest;
  manifest.sink = fields.text("sink");
  if (fields.has("tenant")) manifest.tenant = fields.text("tenant");
  manifest.queue = fields.text("queue");
  manifest.bounds = {fields.count("k"), fields.integer("tStart"), fields.integer("tEnd")};
  manifest.format = fields.text("format");
  manifest.compression = fields.text("compression");
  manifest.layout = fields.text("layout");
  read_list(fields, "objects", manifest.objects, parse_object);
  manifest.records = fields.count("records");
  manifest.bytes = fields.count("bytes");
  manifest.partitions = fields.count("partitions");
  if (fields.has("minTs")) manifest.min_ts = fields.integer("minTs");
  if (fields.has("maxTs")) manifest.max_ts = fields.integer("maxTs");
  if (fields.has("lost")) read_list(fields, "lost", manifest.lost, parse_lost);
  manifest.columns = read_columns(fields);
  if (!manifest.columns.empty()) read_misfits(fields, manifest);
  if (fields.has("previous")) manifest.previous = fields.text("previous");
  if (manifest.previous.size() > kManifestKeyBytesMax) fields.fail("has a previous key that is too long");
  manifest.writer = fields.text("writer");
  const auto committed_at = parse_iso_micros_strict(fields.text("committedAt"));
  if (!committed_at) fields.fail("has a committedAt that is not a UTC timestamp");
  manifest.committed_at_us = committed_at.value_or(0);
  if (auto status = fields.status(); !status) return std::move(status).error();
  return manifest;
}

Result<Manifest> parse_manifest_at(std::string_view key, std::string_view json) {
  constexpr std::string_view kSidecar = "/_queen";
  auto manifest = parse_manifest(json);
  if (!manifest) return manifest;
  // `key` is `<prefix>/_queen<queue>/windows/<k>.json`, where <queue> is `/tenant=…/queue=…`.
  const std::string_view root = key.substr(0, key.rfind("/windows/"));
  const std::size_t sidecar = root.rfind(kSidecar);
  if (sidecar == std::string_view::npos) return Error{Errc::corrupt, "this is not the key of a manifest"};
  const std::string_view queue = root.substr(sidecar + kSidecar.size());
  const std::string folder = fmt::format("{}{}/", root.substr(0, sidecar), queue);
  for (const ManifestObject& object : manifest->objects) {
    if (!object.key.starts_with(folder) || is_relative_key(object.key))
      return Error{Errc::corrupt, fmt::format("the manifest names the object {}, which is outside {}",
                                              json_string(object.key), folder)};
  }
  const std::string& previous = manifest->previous;
  const std::string ending = fmt::format("{}{}/windows/{:010}.json", kSidecar, queue, manifest->bounds.k - 1);
  if (!previous.empty() && (!previous.ends_with(ending) || is_relative_key(previous)))
    return Error{Errc::corrupt, fmt::format("the manifest names {} as previous, which is not <prefix>{}",
                                            json_string(previous), ending)};
  return manifest;
}

std::string previous_manifest_key(const Manifest& manifest, std::string_view key) {
  if (!manifest.previous.empty()) return manifest.previous;
  return fmt::format("{}/{:010}.json", key.substr(0, key.rfind('/')), manifest.bounds.k - 1);
}

bool matches(const Manifest& manifest, const Intent& intent, std::string_view sink, const LakePath& path) {
  const bool same_window = manifest.bounds == intent.bounds;
  const bool same_format = manifest.format == intent.format && manifest.compression == intent.compression &&
                           manifest.layout == intent.layout && manifest.writer == intent.writer;
  const bool same_owner =
      manifest.sink == sink && manifest.tenant == path.tenant && manifest.queue == path.queue;
  return same_window && same_format && same_owner;
}

}  // namespace queen::sink
