// The workload route: traffic and backlog of a tenant's queues, grouped by namespace, task or queue.
#include <algorithm>

#include "api/admin/analytics.h"
#include "api/queues/resources.h"

namespace queen::api {
namespace {

using broker::Op;

// Every row has arrays as long as the time axis, so both are limited.
constexpr std::size_t kBucketsMax = 200'000;
constexpr std::size_t kRowBucketsMax = 500'000;

struct WorkloadQuery {
  std::string tenant;
  AnalyticsRange range;
  std::string group_by_text;
  GroupBy group_by;
  broker::QueueFilter filter;
};

// The sums over a set of queues.
struct Workload {
  void add(const broker::QueueActivity& queue, const StatsByBucket& history);

  const store::QueueRow* last_queue = nullptr;
  StatsByBucket buckets;
  broker::MessageStats messages;
  std::uint64_t queues = 0, partitions = 0, groups = 0, queues_without_group = 0;
  std::int64_t pending_without_group = 0;
  std::uint64_t touched = 0;  // queues with any activity in the range, such as an empty pop
  std::uint64_t active = 0;   // queues that stored or delivered a message in the range
};

void Workload::add(const broker::QueueActivity& queue, const StatsByBucket& history) {
  last_queue = &queue.row;
  ++queues;
  messages += queue.stats;
  partitions += queue.partitions;
  groups += queue.groups;
  if (queue.groups == 0) {
    ++queues_without_group;
    pending_without_group += queue.stats.unconsumed;
  }
  std::uint64_t moved = 0;
  for (const auto& [start, stats] : history) {
    buckets[start].ops += stats.ops;
    buckets[start].parked += stats.parked;
    moved += stats.ops[Op::push_messages] + stats.ops[Op::pop_messages];
  }
  touched += history.empty() ? 0 : 1;
  active += moved > 0 ? 1 : 0;
}

// Returns the start of every bucket of the range, or kBucketsMax + 1 of them if there are more.
std::vector<std::int64_t> time_axis(const AnalyticsRange& range) {
  const std::int64_t step_us = std::min(range.bucket_minutes * kMinuteUs, kHourUs);  // see bucket_of()
  std::vector<std::int64_t> axis;
  for (std::int64_t at = range.bucket_of(range.from_us); at <= range.to_us && axis.size() <= kBucketsMax;
       at += step_us)
    axis.push_back(at);
  return axis;
}

void write_window(JsonWriter& out, const StatsByBucket& buckets) {
  broker::OpCounts ops;
  double parked = 0;
  for (const auto& [start, stats] : buckets) {
    ops += stats.ops;
    parked += static_cast<double>(stats.parked) / static_cast<double>(buckets.size());
  }
  out.name("window").open('{');
  out.name("pushMessages").number(ops[Op::push_messages]).name("pushRequests").number(ops[Op::push_requests]);
  out.name("popMessages").number(ops[Op::pop_messages]).name("popEmpty").number(ops[Op::pop_empty]);
  out.name("ackRequests").number(ops[Op::ack_requests]).name("ackSuccess").number(ops[Op::ack_success]);
  out.name("ackFailed").number(ops[Op::ack_failed]).name("transactions").number(ops[Op::transactions]);
  out.name("conflated").number(ops[Op::conflated]);
  out.name("partitionsCreated").number(ops[Op::partitions_created]);
  out.name("partitionsDeleted").number(ops[Op::partitions_deleted]).name("parkedAvg").decimal(parked);
  write_lag_ms(out, "avgLagMs", "maxLagMs", ops.lag, NoLag::null);
  out.close('}');
}

void write_bucket_series(JsonWriter& out, const StatsByBucket& buckets,
                         const std::vector<std::int64_t>& axis) {
  const auto series = [&](std::string_view name, const auto& write_value) {
    out.name(name).open('[');
    for (const std::int64_t start : axis) {
      const auto found = buckets.find(start);
      if (found == buckets.end())
        out.null();
      else
        write_value(found->second);
    }
    out.close(']');
  };
  const auto count = [&out](Op op) {
    return [&out, op](const BucketStats& stats) { out.number(stats.ops[op]); };
  };
  const auto lag_ms = [&out](std::uint64_t us, std::uint64_t samples) -> JsonWriter& {
    return samples == 0 ? out.null()
                        : out.decimal(static_cast<double>(us) / static_cast<double>(samples) / 1000);
  };
  out.name("series").open('{');
  series("push", count(Op::push_messages));
  series("pop", count(Op::pop_messages));
  series("popEmpty", count(Op::pop_empty));
  series("ackFailed", count(Op::ack_failed));
  series("parked", [&](const BucketStats& stats) { out.number(stats.parked); });
  series("avgLagMs", [&](const BucketStats& stats) { lag_ms(stats.ops.lag.sum_us, stats.ops.lag.count); });
  series("maxLagMs",
         [&](const BucketStats& stats) { lag_ms(stats.ops.lag.max_us, stats.ops.lag.count > 0); });
  out.close('}');
}

void write_workload(JsonWriter& out, const Workload& sum, const std::vector<std::int64_t>& axis) {
  out.name("queues").number(sum.queues);
  write_window(out, sum.buckets);
  write_bucket_series(out, sum.buckets, axis);
  out.name("now").open('{').name("pending").number(sum.messages.unconsumed);
  out.name("processing").number(sum.messages.processing).name("deadLetter").number(sum.messages.dead_letter);
  out.name("retainedBytes").number(sum.messages.retained_bytes).name("partitions").number(sum.partitions);
  out.name("groups").number(sum.groups).name("queuesWithoutGroup").number(sum.queues_without_group);
  out.name("pendingWithoutGroup").number(sum.pending_without_group);
  out.name("queuesTouched").number(sum.touched).name("queuesActive").number(sum.active).close('}');
}

std::string render_workload(const WorkloadQuery& query, const std::vector<std::int64_t>& axis,
                            const std::map<std::string, Workload>& rows, const Workload& tenant) {
  std::string text;
  JsonWriter out(text);
  out.open('{');
  write_time_range(out, query.range);
  out.name("bucketMinutes").number(query.range.bucket_minutes).name("groupBy").text(query.group_by_text);
  out.name("buckets").open('[');
  for (const std::int64_t start : axis) out.instant_s(start);
  out.close(']').name("rows").open('[');
  for (const auto& [key, sum] : rows) {
    out.open('{').name("key").text(key);
    if (query.group_by == GroupBy::queue) write_label_strings(out, *sum.last_queue);
    write_workload(out, sum, axis);
    out.close('}');
  }
  out.close(']').name("tenant").open('{');
  if (tenant.queues > 0) write_workload(out, tenant, axis);
  out.close('}').close('}');
  return text;
}

http::Response workload_response(broker::AdminService& admin, const WorkloadQuery& query) {
  const AnalyticsRange& range = query.range;
  const auto axis = time_axis(range);
  if (axis.size() > kBucketsMax)
    return analytics_error(
        fmt::format("from and to span more than {} buckets; shorten the range", kBucketsMax));
  const auto queues = admin.resources().activity(query.tenant, {});
  QueueCreationTimes creation_times;
  for (const auto& queue : queues) creation_times.emplace(queue.name, queue.row.created_at);
  std::map<std::string, StatsByBucket> histories;
  for (const auto& row :
       drop_stale_rows(admin.metrics().queue_rows(query.tenant, range.from_us, range.to_us), creation_times))
    histories[row.queue][range.bucket_of(row.from_us)].add(row);
  std::map<std::string, Workload> rows;
  Workload tenant;
  for (const auto& queue : queues) {
    tenant.add(queue, histories[queue.name]);
    if (query.filter.matches(queue.name, queue.row))
      rows[group_key_of(query.group_by, queue.name, queue.row)].add(queue, histories[queue.name]);
  }
  if (rows.size() * axis.size() > kRowBucketsMax) {
    return analytics_error(fmt::format(
        "{} rows of {} buckets exceed the limit of {} in total; shorten the range or add a filter",
        rows.size(), axis.size(), kRowBucketsMax));
  }
  return json_response(200, render_workload(query, axis, rows, tenant));
}

}  // namespace

void handle_workload(const SharedContext& context, Inbound inbound) {
  const Query query([&](std::string_view name) { return inbound.request.query_value(name); });
  const auto range = parse_analytics_range(query, context->clock.wall_us());
  if (!range) return inbound.reply->send(analytics_error("from and to must be timestamps"));
  const std::string group_by_text = query.non_empty("groupBy").value_or("namespace");
  const auto group_by = parse_group_by(group_by_text);
  if (!group_by) return inbound.reply->send(analytics_error(kBadGroupBy));
  WorkloadQuery parsed{std::move(inbound.tenant), *range, group_by_text, *group_by,
                       parse_label_filter(query)};
  respond_on_admin_thread(context, std::move(inbound.reply), [context, parsed = std::move(parsed)] {
    return workload_response(context->broker.admin(), parsed);
  });
}

}  // namespace queen::api
