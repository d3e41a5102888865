// Listing and deleting queues.
#include "api/queues/queues.h"

#include "api/common/names.h"
#include "api/common/queue_json.h"
#include "api/common/submit.h"
#include "api/queues/resources.h"
#include "json/writer.h"

namespace queen::api {
namespace {

void write_queue(JsonWriter& out, const broker::QueueSummary& queue) {
  out.open('{').name("id").uuid(queue.row.uuid).name("name").text(queue.name).name("queue").text(queue.name);
  write_queue_labels(out, queue.row);
  out.name("storage").text("segments").name("partitions").number(queue.partitions);
  out.name("segments").open('{').name("segments").number(queue.segments);
  out.name("messages").number(queue.total).close('}');
  out.name("messages").open('{').name("total").number(queue.total).name("pending").number(queue.pending);
  out.name("processing").number(queue.processing).name("completed").number(queue.completed);
  out.name("deadLetter").number(queue.dead_letter).close('}');
  out.name("retainedBytes").number(queue.retained_bytes).name("options");
  write_queue_options(out, queue.row);
  out.name("createdAt").instant(queue.row.created_at).close('}');
}

}  // namespace

std::string render_queues(const broker::QueuesResponse& result) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("queues").open('[');
  for (const broker::QueueSummary& queue : result.queues) write_queue(out, queue);
  out.close(']').name("kvRows").number(result.kv_rows).name("kvBytes").number(result.kv_bytes);
  out.name("timerRows").number(result.timer_rows).name("timerBytes").number(result.timer_bytes).close('}');
  return text;
}

std::string render_queue_rows(const broker::QueuesResponse& result) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("queues").open('[');
  for (const broker::QueueSummary& queue : result.queues) write_queue(out, queue);
  out.close(']').close('}');
  return text;
}

std::string render_queue_lanes(const broker::QueuesResponse& result) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("queues").open('[');
  for (const broker::QueueSummary& queue : result.queues) {
    out.open('{')
        .name("id")
        .uuid(queue.row.uuid)
        .name("name")
        .text(queue.name)
        .name("queue")
        .text(queue.name);
    out.name("partitions").number(queue.partitions).name("createdAt").instant(queue.row.created_at);
    out.close('}');
  }
  out.close(']').name("stats").text("lanes").close('}');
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
  const auto detail = lanes ? broker::QueueDetail::partitions : broker::QueueDetail::counts;
  respond_on_admin_thread(
      context, std::move(inbound.reply), [context, detail, lanes, tenant = std::move(inbound.tenant)] {
        const broker::QueuesResponse result = context->broker.admin().queues(tenant, detail);
        return json_response(200, lanes ? render_queue_lanes(result) : render_queues(result));
      });
}

}  // namespace queen::api
