// GET /api/v1/resources/summary: the statistics of queues and groups that the dashboard polls.
#include "api/common/page.h"
#include "api/common/queue_json.h"
#include "api/queues/resources.h"
#include "base/time_units.h"

namespace queen::api {
namespace {

void write_backlog(JsonWriter& out, const broker::Backlog& backlog, std::int64_t counted_at) {
  out.name("pending").number(backlog.messages - backlog.processing);
  out.name("processing").number(backlog.processing).name("partitionsPending").number(backlog.partitions);
  out.name("lagSeconds");
  out.number(std::max<std::int64_t>(0, counted_at - backlog.oldest_at.value_or(counted_at)) / kSecondUs);
  out.name("oldestPartition");
  backlog.oldest_at ? out.text(backlog.oldest_partition) : out.null();
}

void write_queue_counts(JsonWriter& out, const broker::QueueCounts& counts, std::int64_t now_us) {
  out.open('{').name("ageSeconds").number(std::max<std::int64_t>(0, now_us - counts.counted_at) / kSecondUs);
  out.name("partitions").number(counts.partitions).name("retained").number(counts.retained);
  write_backlog(out, counts.backlog, counts.counted_at);
  out.name("groups").open('[');
  for (const auto& [group, backlog] : counts.groups) {
    write_backlog(out.open('{').name("name").text(group), backlog, counts.counted_at);
    out.close('}');
  }
  out.close(']').close('}');
}

void write_queue_summary(JsonWriter& out, const broker::QueueSummaryView& queue, std::int64_t now_us) {
  out.name("name").text(queue.name);
  write_queue_labels(out, queue.row);
  out.name("deadLetters").number(queue.dead_letters).name("retainedBytes").number(queue.retained_bytes);
  out.name("counts");
  queue.counts ? write_queue_counts(out, *queue.counts, now_us) : void(out.null());
  out.name("rates");
  if (!queue.rates) return void(out.null());
  out.open('{').name("pushed").decimal(queue.rates->pushed);
  out.name("consumed").decimal(queue.rates->consumed).close('}');
}

}  // namespace

void handle_summary(const SharedContext& context, Inbound inbound) {
  respond_on_admin_thread(
      context, std::move(inbound.reply),
      [context, tenant = std::move(inbound.tenant), only = query_of(inbound.request).non_empty("queue")] {
        const auto queues = context->broker.admin().resources().summaries(tenant, only);
        const std::int64_t now_us = context->clock.wall_us();
        std::string text;
        JsonWriter out(text);
        out.open('{').name("queues").open('[');
        for (const broker::QueueSummaryView& queue : queues) {
          write_queue_summary(out.open('{'), queue, now_us);
          if (only) write_queue_options(out.name("options"), queue.row);
          out.close('}');
        }
        out.close(']').close('}');
        return json_response(200, std::move(text));
      });
}

}  // namespace queen::api
