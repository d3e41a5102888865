// The partition-liveness route: how many of each queue's partitions were written recently.
#include <algorithm>

#include "api/admin/analytics.h"
#include "api/queues/resources.h"

namespace queen::api {
namespace {

constexpr std::int64_t kLivenessRowsDefault = 20, kLivenessRowsMax = 200;

void write_liveness(JsonWriter& out, const broker::QueueActivity& queue) {
  out.open('{').name("queue").text(queue.name);
  write_label_strings(out, queue.row);
  out.name("partitions").number(queue.partitions).name("live1h").number(queue.written_in_hour);
  out.name("live24h").number(queue.written_in_day).name("live7d").number(queue.written_in_week);
  out.name("created24h").number(queue.created_in_day);
  if (queue.newest_write_at) {
    out.name("oldestWriteAt").instant_s(*queue.oldest_write_at);
    out.name("newestWriteAt").instant_s(*queue.newest_write_at);
  } else {
    out.name("oldestWriteAt").null().name("newestWriteAt").null();
  }
  out.name("pending").number(queue.stats.unconsumed).close('}');
}

std::string render_liveness(std::vector<broker::QueueActivity> queues, std::size_t limit,
                            std::int64_t now_us) {
  std::ranges::stable_sort(queues, std::greater<>(), &broker::QueueActivity::partitions);
  queues.resize(std::min(queues.size(), limit));
  std::string text;
  JsonWriter out(text);
  out.open('{').name("capturedAt").instant_s(now_us).name("rows").open('[');
  for (const broker::QueueActivity& queue : queues) write_liveness(out, queue);
  out.close(']').close('}');
  return text;
}

}  // namespace

void handle_partition_liveness(const SharedContext& context, Inbound inbound) {
  Query query([&](std::string_view name) { return inbound.request.query_value(name); });
  const auto requested = query.non_empty("limit") ? query.integer("limit") : kLivenessRowsDefault;
  if (!requested) return inbound.reply->send(analytics_error(query.error()));
  const auto limit = static_cast<std::size_t>(std::clamp<std::int64_t>(*requested, 1, kLivenessRowsMax));
  respond_on_admin_thread(
      context, std::move(inbound.reply),
      [context, limit, filter = parse_label_filter(query), tenant = std::move(inbound.tenant)] {
        auto queues = context->broker.admin().resources().activity(tenant, filter);
        return json_response(200, render_liveness(std::move(queues), limit, context->clock.wall_us()));
      });
}

}  // namespace queen::api
