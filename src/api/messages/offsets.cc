// Offset lookup by timestamp.
#include "api/messages/offsets.h"

#include <limits>

#include "api/messages/fetch.h"
#include "api/messages/read_entries.h"
#include "base/time_units.h"
#include "json/writer.h"

namespace queen::api {
namespace {

constexpr std::int64_t kMillisMax = std::numeric_limits<std::int64_t>::max() / kMsUs;

// Converts epoch milliseconds or an ISO 8601 string to microseconds. Returns nullopt for other values.
std::optional<std::int64_t> instant_of(const JsonValue& value) {
  if (value.kind == JsonKind::number) {
    const auto millis = integer_of(value);
    if (!millis || *millis < 0 || *millis > kMillisMax) return std::nullopt;
    return *millis * kMsUs;
  }
  const auto text = string_of(value);
  const auto micros = text ? parse_iso_micros(*text) : std::nullopt;
  if (!micros) return std::nullopt;
  // Round down to a whole millisecond, including before 1970.
  return *micros - (*micros % kMsUs + kMsUs) % kMsUs;
}

std::optional<broker::RequestError> read_offset_entry(const JsonFields& fields, broker::OffsetEntry& entry) {
  auto partition = partition_of(fields);
  if (!partition) return bad_body("partition must be a string or a number");
  entry.partition = *std::move(partition);
  const JsonValue* timestamp = fields.find("timestamp");
  const auto since = timestamp != nullptr ? instant_of(*timestamp) : std::nullopt;
  if (!since) return bad_body("timestamp must be epoch milliseconds from 0, or an ISO-8601 instant");
  entry.since_us = *since;
  return std::nullopt;
}

void write_entry(JsonWriter& out, const broker::OffsetEntry& entry,
                 const broker::OffsetEntryResponse& result) {
  out.open('{').name("queue").text(entry.queue).name("partition").text(entry.partition);
  if (!result.error.empty()) out.name("error").text(result.error);
  if (result.offset) {
    out.name("offset").number(*result.offset).name("ts").instant(result.ts_us);
  } else {
    out.name("offset").null().name("ts").null();
  }
  out.name("highWatermark").number(result.high_watermark);
  out.name("logStartOffset").number(result.log_start).close('}');
}

}  // namespace

broker::RequestResult<std::vector<broker::OffsetEntry>> parse_offsets(std::string_view body) {
  const auto top = body_fields(body);
  if (!top) return tl::unexpected(top.error());
  return read_entries_of<broker::OffsetEntry>(*top, read_offset_entry);
}

std::string render_offsets(const std::vector<broker::OffsetEntry>& entries,
                           const std::vector<broker::OffsetEntryResponse>& results) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("entries").open('[');
  for (std::size_t i = 0; i < results.size(); ++i) write_entry(out, entries[i], results[i]);
  out.close(']').close('}');
  return text;
}

void handle_fetch_offsets(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_offsets(inbound.request.body);
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  // The lookup may read a log index from disk.
  context->broker.queries().post([context, tenant = std::move(inbound.tenant), entries = *std::move(parsed),
                                  reply = std::move(inbound.reply)] {
    const auto results = context->broker.queries().offsets(tenant, entries);
    reply->send(results ? json_response(200, render_offsets(entries, *results))
                        : request_error_response(results.error()));
  });
}

}  // namespace queen::api
