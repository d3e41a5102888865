// The retention route: how many messages each retention rule has removed.
#include <algorithm>

#include "api/admin/analytics.h"
#include "api/queues/resources.h"

namespace queen::api {
namespace {

using broker::Op;

struct RetentionQuery {
  std::string tenant;
  AnalyticsRange range;
  std::optional<std::string> queue;
  std::optional<GroupBy> group_by;
};
struct RemovalRow {
  std::string key;
  std::uint64_t queues = 0;
  broker::OpCounts ops;
};

std::uint64_t removed_messages(const broker::OpCounts& ops) {
  return ops[Op::removed_by_age] + ops[Op::removed_completed] + ops[Op::removed_by_wait];
}

void write_removals(JsonWriter& out, const broker::OpCounts& ops) {
  out.name("retentionMsgs").number(ops[Op::removed_by_age]);
  out.name("completedRetentionMsgs").number(ops[Op::removed_completed]);
  out.name("evictionMsgs").number(ops[Op::removed_by_wait]).name("totalMsgs").number(removed_messages(ops));
  out.name("eventCount").number(ops[Op::retention_steps]);
}

// Lists only the queues that had messages removed.
void write_removal_rows(JsonWriter& out, GroupBy group_by, const std::vector<broker::QueueSummary>& queues,
                        const std::map<std::string, broker::OpCounts>& by_queue) {
  std::map<std::string, RemovalRow> by_key;
  for (const broker::QueueSummary& queue : queues) {
    const auto found = by_queue.find(queue.name);
    if (found == by_queue.end()) continue;
    const std::string key = group_key_of(group_by, queue.name, queue.row);
    RemovalRow& row = by_key[key];
    row.key = key;
    ++row.queues;
    row.ops += found->second;
  }
  std::vector<const RemovalRow*> rows;
  rows.reserve(by_key.size());
  for (const auto& [key, row] : by_key) rows.push_back(&row);
  std::ranges::stable_sort(rows, std::greater<>(),
                           [](const auto* row) { return removed_messages(row->ops); });
  out.name("rows").open('[');
  for (const RemovalRow* row : rows) {
    out.open('{').name("key").text(row->key).name("queues").number(row->queues).name("totals").open('{');
    write_removals(out, row->ops);
    out.close('}').close('}');
  }
  out.close(']');
}

std::string render_retention(broker::AdminService& admin, const RetentionQuery& query) {
  const AnalyticsRange& range = query.range;
  const auto queues = admin.queues(query.tenant, broker::QueueDetail::names).queues;
  QueueCreationTimes creation_times;
  for (const auto& queue : queues)
    if (!query.queue || queue.name == *query.queue) creation_times.emplace(queue.name, queue.row.created_at);
  StatsByBucket buckets;
  std::map<std::string, broker::OpCounts> by_queue;
  broker::OpCounts totals;
  for (const auto& row : drop_stale_rows(admin.metrics().queue_rows(query.tenant, range.from_us, range.to_us),
                                         creation_times)) {
    if (removed_messages(row.ops) == 0) continue;
    buckets[range.bucket_of(row.from_us)].add(row);
    by_queue[row.queue] += row.ops;
    totals += row.ops;
  }
  std::string text;
  JsonWriter out(text);
  out.open('{');
  write_time_range(out, range);
  out.name("bucketMinutes").number(range.bucket_minutes).name("series").open('[');
  for (const auto& [start, stats] : buckets) {
    write_removals(out.open('{').name("bucket").instant_s(start), stats.ops);
    out.close('}');
  }
  write_removals(out.close(']').name("totals").open('{'), totals);
  out.close('}');
  if (query.group_by) write_removal_rows(out, *query.group_by, queues, by_queue);
  out.close('}');
  return text;
}

}  // namespace

void handle_retention(const SharedContext& context, Inbound inbound) {
  const Query query([&](std::string_view name) { return inbound.request.query_value(name); });
  const auto range = parse_analytics_range(query, context->clock.wall_us());
  if (!range) return inbound.reply->send(analytics_error("from and to must be timestamps"));
  RetentionQuery parsed{std::move(inbound.tenant), *range, query.non_empty("queue"), {}};
  if (const auto text = query.non_empty("groupBy")) {
    parsed.group_by = parse_group_by(*text);
    if (!parsed.group_by) return inbound.reply->send(analytics_error(kBadGroupBy));
  }
  respond_on_admin_thread(context, std::move(inbound.reply), [context, parsed = std::move(parsed)] {
    return json_response(200, render_retention(context->broker.admin(), parsed));
  });
}

}  // namespace queen::api
