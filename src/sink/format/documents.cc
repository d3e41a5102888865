#include "sink/format/documents.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "json/field_reader.h"

namespace queen::sink {
namespace {

std::int64_t committed_end(FieldReader& fields) {
  const auto raw = fields.raw("tEnd");
  std::string_view text;
  if (!raw || raw->get(text) != simdjson::SUCCESS) return fields.integer("tEnd");
  const auto us = parse_iso_micros_strict(text);
  if (!us) fields.fail("has a tEnd that is not a UTC timestamp");
  return us.value_or(0);
}

std::string encode_details(const IntentDetails& details) {
  constexpr std::size_t kOffsetsBytesMax = 16 << 10;
  std::string offsets;
  for (std::size_t i = 0; i < details.offsets.size(); ++i) {
    const OffsetRange& range = details.offsets[i];
    const std::string item =
        fmt::format(R"({}{{"partition": {}, "from": {}, "to": {}{}}})", i == 0 ? "" : ", ",
                    json_string(range.partition), range.from, range.to,
                    i < details.lost_ranges ? fmt::format(R"(, "createdAt": {})", range.ts_min) : "");
    if (offsets.size() + item.size() > kOffsetsBytesMax) break;
    offsets += item;
  }
  return fmt::format(R"(, "bucket": {}, "prefix": {}, "align": {}, "records": {}, "offsets": [{}]{})",
                     json_string(details.bucket), json_string(details.prefix), json_string(details.align),
                     details.records, offsets, details.other_writer ? R"(, "otherWriter": true)" : "");
}

IntentDetails parse_details(FieldReader& fields) {
  IntentDetails details{
      fields.text("bucket"), fields.text("prefix"), fields.text("align"), fields.count("records"), {}};
  details.other_writer = fields.has("otherWriter");
  const auto offsets = fields.array("offsets");
  if (!offsets) return details;
  for (const simdjson::dom::element element : *offsets) {
    FieldReader item("an offset range", element);
    OffsetRange range{item.text("partition"), item.count("from"), item.count("to")};
    if (item.has("createdAt")) {
      range.ts_min = item.integer("createdAt");
      details.lost_ranges = details.offsets.size() + 1;
    }
    if (!item.ok() || range.to < range.from) fields.fail("has an invalid offset range");
    details.offsets.push_back(std::move(range));
  }
  return details;
}

// Encodes a field that is left out if `json` is empty.
std::string optional_field(std::string_view name, std::string_view json) {
  return json.empty() ? "" : fmt::format(R"(, "{}": {})", name, json);
}

std::string columns_or_empty(const lake::Columns& columns) {
  return columns.empty() ? "" : lake::encode_columns(columns);
}

}  // namespace

Intent make_intent(const WindowBounds& bounds, const WindowFormat& format, std::string writer) {
  return Intent{bounds,
                std::string(lake::name_of(format.kind.format)),
                std::string(lake::name_of(format.kind.codec)),
                std::string(name_of(format.layout)),
                std::move(writer),
                std::nullopt,
                columns_or_empty(format.columns)};
}

Result<WindowFormat> format_of(const Intent& intent) {
  const auto unsupported = [](std::string_view field, const std::string& value) {
    return Error{Errc::invalid, fmt::format("this build cannot write {} {}", field, json_string(value))};
  };
  const auto format = lake::parse_format(intent.format);
  if (!format) return unsupported("format", intent.format);
  const auto codec = lake::parse_codec(intent.compression);
  if (!codec || !lake::can_write({*format, *codec})) return unsupported("compression", intent.compression);
  const auto layout = parse_layout(intent.layout);
  if (!layout) return unsupported("layout", intent.layout);
  if (intent.details && !parse_align(intent.details->align))
    return unsupported("align", intent.details->align);
  auto columns = intent.columns.empty() ? lake::Columns() : lake::parse_columns(intent.columns);
  if (!columns) return Error{Errc::invalid, "this build cannot write the columns: " + columns.error().what};
  return WindowFormat{{*format, *codec}, *layout, *std::move(columns)};
}

std::string encode(const LeaseRow& row) {
  return fmt::format(R"({{"instance": {}, "incarnation": {}, "sinceMs": {}}})", json_string(row.instance),
                     json_string(row.incarnation), row.since_ms);
}

std::string encode(const Intent& intent) {
  return fmt::format(
      R"({{"k": {}, "tStart": {}, "tEnd": {}, "format": {}, "compression": {}, "layout": {}, "writer": {}{}{}}})",
      intent.bounds.k, intent.bounds.t_start, intent.bounds.t_end, json_string(intent.format),
      json_string(intent.compression), json_string(intent.layout), json_string(intent.writer),
      intent.details ? encode_details(*intent.details) : "", optional_field("columns", intent.columns));
}

std::string encode(const Committed& committed) {
  return fmt::format(
      R"({{"k": {}, "tEnd": "{}", "manifest": {}, "records": {}, "bytes": {}, "committedAtMs": {}{}{}}})",
      committed.k, iso_micros(committed.t_end), json_string(committed.manifest), committed.records,
      committed.bytes, committed.committed_at_ms,
      optional_field("table", committed.table.empty() ? "" : json_string(committed.table)),
      optional_field("columns", columns_or_empty(committed.columns)));
}

Result<LeaseRow> parse_lease_row(std::string_view json) {
  simdjson::dom::parser parser;
  auto document = parse_json(parser, json, "the lease row");
  if (!document) return std::move(document).error();
  FieldReader fields("the lease row", *document);
  LeaseRow row{fields.text("instance"), fields.text("incarnation"), fields.integer("sinceMs")};
  if (auto status = fields.status(); !status) return std::move(status).error();
  return row;
}

Result<Intent> parse_intent(std::string_view json) {
  simdjson::dom::parser parser;
  auto document = parse_json(parser, json, "the intent");
  if (!document) return std::move(document).error();
  FieldReader fields("the intent", *document);
  Intent intent;
  intent.bounds = {fields.count("k"), fields.integer("tStart"), fields.integer("tEnd")};
  intent.format = fields.text("format");
  intent.compression = fields.text("compression");
  intent.layout = fields.text("layout");
  intent.writer = fields.text("writer");
  if (fields.has("prefix")) intent.details = parse_details(fields);
  if (const auto columns = fields.raw("columns")) intent.columns = simdjson::minify(*columns);
  if (intent.bounds.k == 0 || intent.bounds.t_start >= intent.bounds.t_end)
    fields.fail("has invalid bounds: k must be at least 1 and tStart less than tEnd");
  if (auto status = fields.status(); !status) return std::move(status).error();
  return intent;
}

Result<Committed> parse_committed(std::string_view json) {
  simdjson::dom::parser parser;
  auto document = parse_json(parser, json, "the commit pointer");
  if (!document) return std::move(document).error();
  FieldReader fields("the commit pointer", *document);
  Committed committed;
  committed.k = fields.count("k");
  committed.t_end = committed_end(fields);
  committed.manifest = fields.text("manifest");
  committed.records = fields.count("records");
  committed.bytes = fields.count("bytes");
  committed.committed_at_ms = fields.integer("committedAtMs");
  if (fields.has("table")) committed.table = fields.text("table");
  committed.columns = read_columns(fields);
  if (committed.k == 0) fields.fail("has k 0, but windows are numbered from 1");
  if (auto status = fields.status(); !status) return std::move(status).error();
  return committed;
}

std::string encode_start(std::int64_t t_start) {
  return fmt::format(R"({{"tStart": {}}})", t_start);
}

Result<std::int64_t> parse_start(std::string_view json) {
  simdjson::dom::parser parser;
  auto document = parse_json(parser, json, "the start document");
  if (!document) return std::move(document).error();
  FieldReader fields("the start document", *document);
  const std::int64_t t_start = fields.integer("tStart");
  if (auto status = fields.status(); !status) return std::move(status).error();
  return t_start;
}

std::string encode_columns_document(const lake::Columns& columns) {
  return fmt::format(R"({{"columns": {}}})", lake::encode_columns(columns));
}

Result<lake::Columns> parse_columns_document(std::string_view json) {
  simdjson::dom::parser parser;
  simdjson::dom::element list;
  if (parser.parse(json.data(), json.size()).at_key("columns").get(list) != simdjson::SUCCESS)
    return Error{Errc::invalid, "expected a JSON object with the field columns"};
  auto columns = lake::parse_columns(simdjson::minify(list));
  const std::size_t bytes = columns ? encode_columns_document(*columns).size() : 0;
  if (bytes > kColumnsDocumentBytesMax)
    return Error{Errc::invalid,
                 fmt::format("the columns take {} bytes, and the limit is {}; use shorter pointers", bytes,
                             kColumnsDocumentBytesMax)};
  return columns;
}

lake::Columns read_columns(FieldReader& fields) {
  const auto list = fields.raw("columns");
  auto columns = list ? lake::parse_columns(simdjson::minify(*list)) : lake::Columns();
  if (!columns) fields.fail("has invalid columns: " + columns.error().what);
  return std::move(columns).value_or(lake::Columns());
}

std::string encode(const UnknownLoss& loss) {
  return fmt::format(R"({{"queue": {}, "ranges": {}, "partition": {}, "from": {}, "to": {}}})",
                     json_string(loss.queue), loss.ranges, json_string(loss.partition), loss.from, loss.to);
}

Result<UnknownLoss> parse_unknown_loss(std::string_view json) {
  simdjson::dom::parser parser;
  auto document = parse_json(parser, json, "the unknown loss");
  if (!document) return std::move(document).error();
  FieldReader fields("the unknown loss", *document);
  UnknownLoss loss{fields.text("queue"), fields.count("ranges"), fields.text("partition"),
                   fields.count("from"), fields.count("to")};
  if (auto status = fields.status(); !status) return std::move(status).error();
  return loss;
}

std::string encode(const LossCount& count) {
  return fmt::format(R"({{"queue": {}, "records": {}, "uncommitted": {}, "k": {}}})",
                     json_string(count.queue), count.records, count.uncommitted, count.k);
}

Result<LossCount> parse_loss_count(std::string_view json) {
  simdjson::dom::parser parser;
  auto document = parse_json(parser, json, "the loss count");
  if (!document) return std::move(document).error();
  FieldReader fields("the loss count", *document);
  LossCount count{fields.text("queue"), fields.count("records"), fields.count("uncommitted"),
                  fields.count("k")};
  if (auto status = fields.status(); !status) return std::move(status).error();
  return count;
}

void LossCounts::add(std::string_view key, std::string_view json) {
  const auto count = parse_loss_count(json);
  if (!count) return;
  Counts& counts = queues_[count->queue];
  std::uint64_t& known = key.ends_with(":acknowledged") ? counts.acknowledged : counts.total;
  known = std::max(known, count->records);
}

std::map<std::string, std::uint64_t> LossCounts::unacknowledged() const {
  std::map<std::string, std::uint64_t> out;
  for (const auto& [queue, counts] : queues_)
    if (counts.total > counts.acknowledged) out[queue] = counts.total - counts.acknowledged;
  return out;
}

std::string encode_baseline(const Baseline& baseline) {
  std::string out = "{";
  for (const auto& [partition, offset] : baseline)
    out += fmt::format("{}{}: {}", out.size() == 1 ? "" : ", ", json_string(partition), offset);
  return out + "}";
}

Result<Baseline> parse_baseline(std::string_view json) {
  simdjson::dom::parser parser;
  simdjson::dom::object fields;
  if (parser.parse(json.data(), json.size()).get(fields) != simdjson::SUCCESS)
    return Error{Errc::corrupt, "the baseline is not a JSON object"};
  Baseline out;
  for (const auto [partition, offset] : fields) {
    if (offset.get(out[std::string(partition)]) != simdjson::SUCCESS)
      return Error{Errc::corrupt, "the baseline has an invalid offset"};
  }
  return out;
}

}  // namespace queen::sink
