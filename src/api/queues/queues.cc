// Listing and deleting queues.
#include "api/queues/queues.h"

#include "api/common/names.h"
#include "api/common/page.h"
#include "api/common/queue_json.h"
#include "api/common/submit.h"
#include "api/queues/resources.h"
#include "json/writer.h"

namespace queen::api {
namespace {

using broker::QueueDetail;

void write_queue(JsonWriter& out, const broker::QueueSummary& queue, QueueDetail detail,
                 const QueueSelection& selection) {
  const bool with_stats = detail != QueueDetail::partitions;
  out.open('{').name("id").uuid(queue.row.uuid).name("name").text(queue.name).name("queue").text(queue.name);
  if (with_stats) {
    write_queue_labels(out, queue.row);
    out.name("storage").text("segments");
  }
  if (selection.with_partitions) out.name("partitions").number(queue.partitions);
  if (with_stats) {
    out.name("segments").open('{').name("segments").number(queue.segments);
    out.name("messages").number(queue.total).close('}');
    out.name("messages").open('{').name("total").number(queue.total).name("pending").number(queue.pending);
    out.name("processing").number(queue.processing).name("completed").number(queue.completed);
    out.name("deadLetter").number(queue.dead_letter).close('}');
    out.name("retainedBytes").number(queue.retained_bytes).name("options");
    write_queue_options(out, queue.row);
  }
  out.name("createdAt").instant(queue.row.created_at).close('}');
}

void list_queues(const SharedContext& context, Inbound inbound, QueueDetail detail) {
  Query query = query_of(inbound.request);
  QueueSelection selection{query.text("search"), query.integer("limit"), query.integer("offset"),
                           query.boolean("includePartitions").value_or(true)};
  if (selection.limit.value_or(1) < 1) query.fail("limit", "at least 1");
  if (selection.offset.value_or(0) < 0) query.fail("offset", "at least 0");
  if (!query.error().empty()) return inbound.reply->send(query_error_response(query.error()));
  respond_on_admin_thread(
      context, std::move(inbound.reply),
      [context, detail, selection = std::move(selection), tenant = std::move(inbound.tenant)] {
        return json_response(
            200, render_queues(context->broker.admin().queues(tenant, detail), detail, selection));
      });
}

}  // namespace

std::string render_queues(const broker::QueuesResponse& result, QueueDetail detail,
                          const QueueSelection& selection) {
  const std::string search = lower_ascii(selection.search.value_or(""));
  std::string text;
  JsonWriter out(text);
  out.open('{').name("queues").open('[');
  std::int64_t total = 0;
  for (const broker::QueueSummary& queue : result.queues) {
    if (lower_ascii(queue.name).find(search) == std::string::npos) continue;
    const std::int64_t index = total++ - selection.offset.value_or(0);
    if (index >= 0 && index < selection.limit.value_or(INT64_MAX)) write_queue(out, queue, detail, selection);
  }
  out.close(']');
  if (selection.search || selection.limit || selection.offset) out.name("total").number(total);
  if (detail == QueueDetail::partitions) out.name("stats").text("lanes");
  if (detail == QueueDetail::counts) {
    out.name("kvRows").number(result.kv_rows).name("kvBytes").number(result.kv_bytes);
    out.name("timerRows").number(result.timer_rows).name("timerBytes").number(result.timer_bytes);
  }
  out.close('}');
  return text;
}

// Deleting a missing queue succeeds, because clients commonly delete a queue before creating it.
std::string render_queue_deleted(std::string_view queue, const machine::QueueDeleteOutcome& outcome) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("deleted").boolean(outcome.existed).name("existed").boolean(outcome.existed);
  out.name("queue").text(queue);
  if (!outcome.existed) out.name("message").text("Queue not found, nothing was deleted");
  out.close('}');
  return text;
}

void handle_queue_delete(const SharedContext& context, Inbound inbound) {
  std::string queue = inbound.request.params.at(0);
  if (!is_utf8(queue))
    return inbound.reply->send(request_error_response(bad_request("the queue must be UTF-8")));
  if (!names_fit(inbound.tenant, queue, {}))
    return inbound.reply->send(request_error_response(name_too_long()));
  machine::Command command{std::move(inbound.tenant), make_uuid_v7(context->clock.wall_us(), context->random),
                           machine::QueueDeleteCommand{queue, 0}};
  submit_command<machine::QueueDeleteOutcome>(
      context, std::move(inbound.reply), context->settings.default_timeout_ms, std::move(command),
      [&broker = context->broker](machine::Command deletion, auto done) {
        broker.writes().submit(std::move(deletion), std::move(done));
      },
      [queue = std::move(queue)](const machine::QueueDeleteOutcome& outcome) {
        return json_response(200, render_queue_deleted(queue, outcome));
      },
      request_error_response);
}

void handle_queues(const SharedContext& context, Inbound inbound) {
  const auto stats = inbound.request.query_value("stats");
  const bool lanes = stats == "lanes";
  IgnoredInput ignored;
  if (stats && !lanes) ignored.add("query", "stats");
  report_ignored(*context, inbound.request, inbound.reply, ignored);
  list_queues(context, std::move(inbound), lanes ? QueueDetail::partitions : QueueDetail::counts);
}

void handle_status_queues(const SharedContext& context, Inbound inbound) {
  list_queues(context, std::move(inbound), QueueDetail::stats);
}

}  // namespace queen::api
