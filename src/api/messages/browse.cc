// Message listing and message details.
#include "api/messages/browse.h"

#include <algorithm>
#include <array>

#include "api/common/message_json.h"
#include "api/common/names.h"
#include "api/common/queue_json.h"
#include "api/queues/resources.h"
#include "base/time_units.h"
#include "broker/metrics/metrics.h"
#include "json/writer.h"

namespace queen::api {
namespace {

constexpr std::int64_t kBrowseLimitDefault = 200;
constexpr std::int64_t kBrowseLimitMax = 1000;

struct StatusName {
  broker::MessageStatus status;
  std::string_view name;
};
constexpr std::array kStatuses = {StatusName{broker::MessageStatus::pending, "pending"},
                                  StatusName{broker::MessageStatus::processing, "processing"},
                                  StatusName{broker::MessageStatus::completed, "completed"},
                                  StatusName{broker::MessageStatus::dead_letter, "dead_letter"}};

std::string_view name_of(broker::MessageStatus status) {
  return kStatuses[static_cast<std::size_t>(status)].name;
}

void write_text_or_null(JsonWriter& out, std::string_view name, const std::optional<std::string>& value) {
  out.name(name);
  if (value)
    out.text(*value);
  else
    out.null();
}
void write_uuid_or_null(JsonWriter& out, std::string_view name, const std::optional<Uuid>& value) {
  out.name(name);
  if (value)
    out.uuid(*value);
  else
    out.null();
}
void write_millis_or_null(JsonWriter& out, std::string_view name, std::optional<std::int64_t> value) {
  out.name(name);
  if (value)
    out.instant_ms(*value);
  else
    out.null();
}

// Writes the payload as both `data` and `payload`, because client versions differ in which they read.
void write_payload(JsonWriter& out, const broker::MessageView& view) {
  std::string json = "null";
  if (view.payload_available) {
    broker::Message message;
    message.null_payload = view.null_payload;
    message.payload = view.payload;
    json.clear();
    append_payload(json, message);
  }
  out.name("data").raw(json).name("payload").raw(json);
}

// Both ids are null if the record is corrupt.
void write_ids(JsonWriter& out, const broker::MessageView& view) {
  write_uuid_or_null(out, "id", view.id);
  write_text_or_null(out, "transactionId", view.id ? std::optional(view.transaction_id) : std::nullopt);
}

void write_mode(JsonWriter& out, const broker::ModeView& mode) {
  out.name("mode").open('{').name("hasQueueMode").boolean(mode.queue_mode);
  out.name("busGroupsCount").number(mode.groups).name("type");
  if (mode.groups > 0)
    out.text(mode.queue_mode ? "hybrid" : "bus");
  else
    out.text(mode.queue_mode ? "queue" : "none");
  out.close('}');
}

void write_row(JsonWriter& out, const broker::MessageView& view) {
  out.open('{');
  write_ids(out, view);
  out.name("txnHash");
  if (view.id)
    out.text(hex_lower(xxh3_128(view.transaction_id).view()));
  else
    out.null();
  write_payload(out, view);
  write_uuid_or_null(out, "traceId", view.trace_id);
  write_text_or_null(out, "producerSub", view.producer_sub);
  out.name("createdAt").instant_ms(view.created_at).name("offset").number(view.offset);
  out.name("queue").text(view.queue->name).name("partition").text(view.partition);
  out.name("partitionId").uuid(view.partition_id).name("status").text(name_of(view.status));
  out.name("queueStatus");
  if (view.queue_status)
    out.text(name_of(*view.queue_status));
  else
    out.null();
  out.name("busStatus").open('{').name("consumedBy").number(view.consumed_by);
  out.name("totalGroups").number(view.groups).close('}');
  out.name("queuePath").text(view.queue->name + "/" + view.partition);
  write_queue_labels(out, view.queue->row);
  out.name("queuePriority").number(view.queue->row.priority);
  out.name("payloadAvailable").boolean(view.payload_available);
  write_millis_or_null(out, "leaseExpiresAt", view.lease_expires_at);
  out.name("segment").open('{').name("seq").number(view.append_base).name("frameIdx");
  out.number(view.offset - view.append_base)
      .close('}')
      .name("isEncrypted")
      .boolean(view.encrypted)
      .close('}');
}

}  // namespace

broker::RequestResult<broker::MessageQuery> parse_browse(Query& query, std::int64_t now_us) {
  broker::MessageQuery out;
  out.queue = query.non_empty("queue");
  out.partition = query.non_empty("partition");
  out.namespace_name = query.non_empty("namespace");
  out.task = query.non_empty("task");
  if (const auto status = query.non_empty("status")) {
    for (const StatusName& one : kStatuses)
      if (one.name == *status) out.status = one.status;
    if (!out.status) query.fail("status", "pending, processing, completed or dead_letter");
  }
  out.from_us = query.instant("from").value_or(now_us - kHourUs);
  out.to_us = broker::minute_of(query.instant("to").value_or(now_us)) + kMinuteUs;
  out.limit = static_cast<std::uint64_t>(
      std::clamp<std::int64_t>(query.integer("limit").value_or(kBrowseLimitDefault), 1, kBrowseLimitMax));
  out.offset = static_cast<std::uint64_t>(std::max<std::int64_t>(query.integer("offset").value_or(0), 0));
  if (out.offset > broker::Resources::kBrowseOffsetMax)
    return tl::unexpected(
        bad_request(fmt::format("offset must be at most {}", broker::Resources::kBrowseOffsetMax)));
  return out;
}

std::string render_messages(const broker::MessageQuery& query, const broker::MessagesView& view) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("messages").open('[');
  for (const broker::MessageView& message : view.messages) write_row(out, message);
  out.close(']').name("total").number(view.messages.size());
  out.name("pagination").open('{').name("limit").number(query.limit).name("offset").number(query.offset);
  out.close('}');
  write_mode(out, view.mode);
  out.close('}');
  return text;
}

std::string render_message(const broker::MessageDetail& detail) {
  const broker::MessageView& view = detail.message;
  std::string text;
  JsonWriter out(text);
  out.open('{');
  write_ids(out, view);
  write_payload(out, view);
  write_uuid_or_null(out, "traceId", view.trace_id);
  write_text_or_null(out, "producerSub", view.producer_sub);
  out.name("createdAt").instant(view.created_at).name("partitionId").uuid(view.partition_id);
  out.name("partition").text(view.partition).name("queue").text(view.queue->name);
  out.name("queuePath").text(view.queue->name + "/" + view.partition);
  write_queue_labels(out, view.queue->row);
  out.name("status").text(name_of(view.status));
  write_text_or_null(out, "errorMessage", detail.error);
  out.name("retryCount").number(detail.retry_count).name("isEncrypted").boolean(view.encrypted);
  out.name("queueConfig");
  write_queue_options(out, view.queue->row);
  write_mode(out, detail.mode);
  out.name("consumerGroups").open('[');
  for (const auto& group : detail.groups) {
    out.open('{').name("name").text(group.name).name("committed").number(group.committed);
    out.name("consumed").boolean(group.consumed).name("leaseExpiresAt");
    if (group.lease_expires_at)
      out.instant(*group.lease_expires_at);
    else
      out.null();
    out.close('}');
  }
  out.close(']').close('}');
  return text;
}

void handle_messages(const SharedContext& context, Inbound inbound) {
  Query query([&](std::string_view name) { return inbound.request.query_value(name); });
  auto parsed = parse_browse(query, context->clock.wall_us());
  if (!query.error().empty()) return inbound.reply->send(query_error_response(query.error()));
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  parsed->payload_bytes_max = std::min(parsed->payload_bytes_max, context->settings.responses->allowance());
  respond_on_admin_thread(context, std::move(inbound.reply),
                          [context, tenant = std::move(inbound.tenant), query = *std::move(parsed)] {
                            const auto view = context->broker.admin().resources().messages(tenant, query);
                            return view ? json_response(200, render_messages(query, *view))
                                        : request_error_response(view.error());
                          });
}

void handle_message(const SharedContext& context, Inbound inbound) {
  const std::int64_t deadline = context->deadline_us(context->settings.default_timeout_ms);
  respond_on_admin_thread(
      context, std::move(inbound.reply),
      [context, deadline, tenant = std::move(inbound.tenant), params = std::move(inbound.request.params)] {
        const auto detail =
            context->broker.admin().resources().message(tenant, params.at(0), params.at(1), deadline);
        if (!detail) return request_error_response(detail.error());
        return *detail ? json_response(200, render_message(**detail))
                       : json_response(404, R"({"error":"Message not found"})");
      });
}

}  // namespace queen::api
