// Lists the partitions of a queue that were written since a given time.
#include "api/messages/changed.h"

#include <algorithm>

#include "api/messages/read_entries.h"
#include "json/writer.h"

namespace queen::api {
namespace {

constexpr std::int64_t kChangedPageMax = 1000;
// Substituted for a cursor that is not a string. The broker never issues this value, so it reports BAD_CURSOR
// for that entry.
constexpr std::string_view kInvalidCursor{"\0", 1};

std::optional<broker::RequestError> read_changed_entry(const JsonFields& fields,
                                                       broker::ChangedEntry& entry) {
  if (const JsonValue* since = fields.find_set("since")) {
    const auto text = string_of(*since);
    entry.since_us = text ? parse_iso_micros(*text) : std::nullopt;
    if (!entry.since_us) return bad_body("since must be a timestamp");
  }
  if (const JsonValue* limit = fields.find_set("limit")) {
    const auto count = integer_of(*limit);
    if (!count) return bad_body("limit must be an integer");
    entry.limit = static_cast<std::uint32_t>(std::clamp<std::int64_t>(*count, 1, kChangedPageMax));
  }
  if (const JsonValue* after = fields.find_set("after"))
    entry.after = string_of(*after).value_or(std::string(kInvalidCursor));
  return std::nullopt;
}

void write_page(JsonWriter& out, const broker::ChangedEntryResponse& page) {
  out.name("partitions").open('[');
  for (const broker::ChangedPartition& partition : page.partitions) {
    out.open('{').name("name").text(partition.name).name("id").uuid(partition.id);
    out.name("lastOffset").number(partition.last_offset).name("logStart").number(partition.log_start);
    out.name("lastWriteAt").instant(partition.last_write_at).close('}');
  }
  out.close(']').name("next");
  if (page.next) {
    out.text(*page.next);
  } else {
    out.null();
  }
}

}  // namespace

broker::RequestResult<std::vector<broker::ChangedEntry>> parse_changed(std::string_view body) {
  const auto top = body_fields(body);
  if (!top) return tl::unexpected(top.error());
  return read_entries_of<broker::ChangedEntry>(*top, read_changed_entry);
}

std::string render_changed(const std::vector<broker::ChangedEntry>& entries,
                           const broker::ChangedResponse& result) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("safeTime").instant(result.safe_time_us).name("safeTimeDegraded").boolean(false);
  out.name("entries").open('[');
  for (std::size_t i = 0; i < result.entries.size(); ++i) {
    out.open('{').name("queue").text(entries[i].queue);
    if (result.entries[i].error.empty()) {
      write_page(out, result.entries[i]);
    } else {
      out.name("error").text(result.entries[i].error);
    }
    out.close('}');
  }
  out.close(']').close('}');
  return text;
}

void handle_changed(const SharedContext& context, Inbound inbound) {
  const auto parsed = parse_changed(inbound.request.body);
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  const broker::ChangedResponse result = context->broker.queries().changed(inbound.tenant, *parsed);
  inbound.reply->send(json_response(200, render_changed(*parsed, result)));
}

}  // namespace queen::api
