// The history and activity of a tenant's queues. A node knows only the requests that it served. These routes
// need no leader.
#include <set>

#include "api/routes/cluster.h"
#include "api/routes/views.h"
#include "query/resources.h"
#include "wire/binary.h"

namespace queen::api::analytics_routes {
namespace {

using broker::BucketStats;
using broker::Op;
using broker::StatsByBucket;
using broker::TimeBuckets;

// Every row of a workload has arrays as long as the time axis, so both are limited.
constexpr std::size_t kBucketsMax = 200'000;
constexpr std::size_t kRowBucketsMax = 500'000;

std::vector<query::QueueSummary> queues_of(broker::AdminService& admin, const std::string& tenant,
                                           const std::optional<std::string>& only) {
  auto queues = admin.queues(tenant, query::QueueDetail::names).queues;
  if (only) std::erase_if(queues, [&](const auto& queue) { return queue.name != *only; });
  return queues;
}

std::vector<query::QueueActivity> activity_of(const Request& request, const query::QueueFilter& filter) {
  return visible_queues(request, request.broker().admin().resources().activity(request.tenant, filter));
}

struct SeriesKey {
  std::int64_t start_us;
  std::string queue;
  auto operator<=>(const SeriesKey&) const = default;
};

std::map<SeriesKey, BucketStats> series_of(const Request& request, const std::optional<std::string>& queue,
                                           const TimeBuckets& range) {
  broker::AdminService& admin = request.broker().admin();
  const auto queues = visible_queues(request, queues_of(admin, request.tenant, queue));
  std::map<SeriesKey, BucketStats> out;
  for (const auto& row : queue_history(admin.metrics(), request.tenant, queues, range))
    out[{row.from_us, row.queue}].add(row);
  return out;
}

struct QueueOpsPoint {
  const BucketStats& stats;
  const TimeBuckets& range;
  InstantSeconds bucket;
  std::string_view queue_name;
  std::uint64_t push_requests = stats.ops[Op::push_requests], push_messages = stats.ops[Op::push_messages];
  std::uint64_t pop_messages = stats.ops[Op::pop_messages], pop_empty = stats.ops[Op::pop_empty];
  std::uint64_t ack_requests = stats.ops[Op::ack_requests], ack_success = stats.ops[Op::ack_success];
  std::uint64_t ack_failed = stats.ops[Op::ack_failed], transactions = stats.ops[Op::transactions];
  std::uint64_t partitions_created = stats.ops[Op::partitions_created];
  std::uint64_t partitions_deleted = stats.ops[Op::partitions_deleted];
  Null partition_count{};
  std::optional<Decimal> avg_lag_ms = average_ms(stats.ops.lag), max_lag_ms = maximum_ms(stats.ops.lag);
  Decimal push_per_second = range.per_second(push_messages), pop_per_second = range.per_second(pop_messages);
  Decimal ack_per_second = range.per_second(stats.ops.acks()), empty_per_second = range.per_second(pop_empty);
  std::uint64_t parked_count = stats.parked;
};
BOOST_DESCRIBE_STRUCT(QueueOpsPoint, (),
                      (bucket, queue_name, push_requests, push_messages, pop_messages, pop_empty,
                       ack_requests, ack_success, ack_failed, transactions, partitions_created,
                       partitions_deleted, partition_count, avg_lag_ms, max_lag_ms, push_per_second,
                       pop_per_second, ack_per_second, empty_per_second, parked_count))
struct QueueOps : History {
  std::vector<QueueOpsPoint> series{};
  std::set<std::string_view> queues{};
};
BOOST_DESCRIBE_STRUCT(QueueOps, (History), (series, queues))

Reply<QueueOps> queue_ops(Request& request, Query<QueueRangeQuery> in) {
  const TimeBuckets range = in.range(request);
  const auto series = series_of(request, in.queue, range);
  QueueOps out{{range}};
  for (const auto& [key, stats] : series) {
    out.series.push_back({stats, range, key.start_us, key.queue});
    out.queues.insert(key.queue);
  }
  return out;
}

struct QueueLagPoint : DeliveryLag {
  std::int64_t bucket_minutes;
  InstantSeconds bucket_time;
};
BOOST_DESCRIBE_STRUCT(QueueLagPoint, (DeliveryLag), (bucket_minutes, bucket_time))

Reply<std::vector<QueueLagPoint>> queue_lag(Request& request, Query<QueueRangeQuery> in) {
  const TimeBuckets requested = in.range(request);
  const auto range = TimeBuckets::between(requested.from_us, requested.to_us, TimeBuckets::Length::exact);
  const auto series = series_of(request, in.queue, range);
  std::vector<QueueLagPoint> out;
  out.reserve(series.size());
  for (const auto& [key, stats] : series)
    out.push_back({delivery_lag(key.queue, stats.ops.lag), range.minutes, key.start_us});
  std::ranges::stable_sort(out, std::greater<>(), [](const auto& point) { return point.bucket_time.us; });
  return out;
}

struct Replica {
  std::string_view hostname;
  int worker_id = 0;
};
BOOST_DESCRIBE_STRUCT(Replica, (), (hostname, worker_id))
struct ParkedPoint {
  InstantSeconds bucket;
  std::string_view queue_name;
  Replica node;
  std::uint64_t parked_count;
  static constexpr std::array kFields{field("node").flatten()};
};
BOOST_DESCRIBE_STRUCT(ParkedPoint, (), (bucket, queue_name, node, parked_count))
struct ParkedReplicas : History {
  std::vector<ParkedPoint> series{};
  std::vector<Replica> replicas{};
};
BOOST_DESCRIBE_STRUCT(ParkedReplicas, (History), (series, replicas))

Reply<ParkedReplicas> parked_replicas(Request& request, Query<QueueRangeQuery> in) {
  const TimeBuckets range = in.range(request);
  const auto series = series_of(request, in.queue, range);
  const Replica node{request.settings().node_name};
  ParkedReplicas out{{range}};
  for (const auto& [key, stats] : series) out.series.push_back({key.start_us, key.queue, node, stats.parked});
  if (!series.empty()) out.replicas.push_back(node);
  return out;
}

// A call between nodes (docs/formats/raft.md). The response is the start and the counts of each bucket.
struct ThroughputCall {
  static constexpr std::size_t kOriginalFields = 4;
  std::int64_t from_us = 0, to_us = 0;
  std::string tenant, queue;                          // an empty queue means all
  std::optional<std::vector<std::string>> visible{};  // sorted; all if it is absent
};
BOOST_DESCRIBE_STRUCT(ThroughputCall, (), (from_us, to_us, tenant, queue, visible))
struct ThroughputCounts {
  std::uint64_t push_messages = 0, pop_messages = 0, ack_success = 0, ack_failed = 0;

  void add(const ThroughputCounts& other) {
    push_messages += other.push_messages;
    pop_messages += other.pop_messages;
    ack_success += other.ack_success;
    ack_failed += other.ack_failed;
  }
};
BOOST_DESCRIBE_STRUCT(ThroughputCounts, (), (push_messages, pop_messages, ack_success, ack_failed))
using CountsByBucket = std::map<std::int64_t, ThroughputCounts>;

// Reads this node's history files, so it runs on an admin thread.
Bytes own_throughput(broker::AdminService& admin, const ThroughputCall& call) {
  auto queues = queues_of(admin, call.tenant, only_if(!call.queue.empty(), call.queue));
  if (call.visible)
    std::erase_if(queues,
                  [&](const auto& one) { return !std::ranges::binary_search(*call.visible, one.name); });
  const auto range = TimeBuckets::between(call.from_us, call.to_us);
  CountsByBucket buckets;
  for (const auto& row : queue_history(admin.metrics(), call.tenant, queues, range))
    buckets[row.from_us].add({row.ops[Op::push_messages], row.ops[Op::pop_messages], row.ops[Op::ack_success],
                              row.ops[Op::ack_failed]});
  Bytes bytes;
  wire::BinaryWriter out(bytes);
  for (const auto& [start_us, counts] : buckets) out(start_us, counts);
  return bytes;
}

void add_throughput(BytesView response, CountsByBucket& buckets) {
  wire::BinaryReader in(response);
  std::int64_t start_us = 0;
  ThroughputCounts counts;
  for (in(start_us, counts); in.ok(); in(start_us, counts)) buckets[start_us].add(counts);
}

void serve_throughput(const SharedContext& context) {
  serve_read<ThroughputCall>(context, broker::PeerService::throughput, own_throughput);
}

struct ThroughputPoint {
  InstantSeconds bucket;
  ThroughputCounts counts;
  static constexpr std::array kFields{field("counts").flatten()};
};
BOOST_DESCRIBE_STRUCT(ThroughputPoint, (), (bucket, counts))
struct Throughput : History {
  bool complete = true;
  std::vector<ThroughputPoint> series{};
  static constexpr std::array kFields{field("complete", "False if a node did not respond.")};
};
BOOST_DESCRIBE_STRUCT(Throughput, (History), (complete, series))

Task<Reply<Throughput>> throughput(Request& request, Query<QueueRangeQuery> in) {
  const TimeBuckets range = in.range(request);
  ThroughputCall call{range.from_us, range.to_us, request.tenant, in.queue.value_or("")};
  if (request.restricted()) {
    call.visible.emplace();
    for (const auto& queue :
         visible_queues(request, queues_of(request.broker().admin(), call.tenant, in.queue)))
      call.visible->push_back(queue.name);
    std::ranges::sort(*call.visible);
  }
  const PeerQuestion question{broker::PeerService::throughput, wire::to_binary(call),
                              own_throughput(request.broker().admin(), call)};
  const PeerResults responses =
      co_await gather(*request.context, status_with_self(*request.context), question);
  Throughput out{{range}};
  CountsByBucket buckets;
  for (const auto& response : responses) {
    if (response) add_throughput(*response, buckets);
    out.complete &= response.has_value();
  }
  for (const auto& [start_us, counts] : buckets) out.series.push_back({start_us, counts});
  co_return out;
}

BOOST_DEFINE_ENUM_CLASS(GroupBy, namespace_, task, queue)
constexpr std::string_view kBadGroupBy = "bad groupBy: it must be namespace, task or queue";

// A missing label is the empty string.
std::string key_of(GroupBy group_by, const std::string& queue, const store::QueueRow& row) {
  if (group_by == GroupBy::queue) return queue;
  return (group_by == GroupBy::task ? row.task : row.namespace_name).value_or("");
}

constexpr wire::Rule label_filter(std::string_view member) {
  return field(member, "Only queues with this label; if empty, without one.").allow_empty();
}

struct WorkloadQuery : QueueRangeQuery {
  GroupBy group_by = GroupBy::namespace_;
  std::optional<std::string> namespace_, task;
  static constexpr std::array kFields{field("group_by", "What a row describes.").error(kBadGroupBy),
                                      label_filter("namespace_"), label_filter("task")};
};
BOOST_DESCRIBE_STRUCT(WorkloadQuery, (QueueRangeQuery), (group_by, namespace_, task))

struct WorkloadNow {
  std::int64_t pending = 0, processing = 0, dead_letter = 0, retained_bytes = 0;
  std::uint64_t partitions = 0, groups = 0, queues_without_group = 0;
  std::int64_t pending_without_group = 0;
  std::uint64_t queues_touched = 0, queues_active = 0;
  static constexpr std::array kFields{
      field("groups", "Consumer groups, including queue mode."),
      field("queues_touched", "With any activity in the range, such as an empty pop."),
      field("queues_active", "That stored or delivered a message in the range.")};
};
BOOST_DESCRIBE_STRUCT(WorkloadNow, (),
                      (pending, processing, dead_letter, retained_bytes, partitions, groups,
                       queues_without_group, pending_without_group, queues_touched, queues_active))

// The sums over a set of queues.
struct QueueSet {
  void add(const query::QueueActivity& queue, const StatsByBucket& history) {
    last_queue = &queue.row;
    ++queues;
    now.pending += queue.stats.unconsumed;
    now.processing += queue.stats.processing;
    now.dead_letter += queue.stats.dead_letter;
    now.retained_bytes += queue.stats.retained_bytes;
    now.partitions += queue.partitions;
    now.groups += queue.groups;
    if (queue.groups == 0) {
      ++now.queues_without_group;
      now.pending_without_group += queue.stats.unconsumed;
    }
    for (const auto& [start_us, stats] : history) {
      buckets[start_us].ops += stats.ops;
      buckets[start_us].parked += stats.parked;
    }
    const broker::OpCounts total = total_of(history);
    if (!history.empty()) ++now.queues_touched;
    if (total[Op::push_messages] + total[Op::pop_messages] > 0) ++now.queues_active;
  }

  double parked_average() const {
    double parked = 0;
    for (const auto& [start_us, stats] : buckets) parked += average(stats.parked, buckets.size());
    return parked;
  }

  const store::QueueRow* last_queue = nullptr;
  std::uint64_t queues = 0;
  StatsByBucket buckets;
  WorkloadNow now;
};

struct WorkloadWindow {
  const QueueSet& set;
  const broker::OpCounts ops = total_of(set.buckets);
  std::uint64_t push_messages = ops[Op::push_messages], push_requests = ops[Op::push_requests];
  std::uint64_t pop_messages = ops[Op::pop_messages], pop_empty = ops[Op::pop_empty];
  std::uint64_t ack_requests = ops[Op::ack_requests], ack_success = ops[Op::ack_success];
  std::uint64_t ack_failed = ops[Op::ack_failed], transactions = ops[Op::transactions];
  std::uint64_t conflated = ops[Op::conflated];
  std::uint64_t partitions_created = ops[Op::partitions_created];
  std::uint64_t partitions_deleted = ops[Op::partitions_deleted];
  Decimal parked_avg = set.parked_average();
  std::optional<Decimal> avg_lag_ms = average_ms(ops.lag), max_lag_ms = maximum_ms(ops.lag);
};
BOOST_DESCRIBE_STRUCT(WorkloadWindow, (),
                      (push_messages, push_requests, pop_messages, pop_empty, ack_requests, ack_success,
                       ack_failed, transactions, conflated, partitions_created, partitions_deleted,
                       parked_avg, avg_lag_ms, max_lag_ms))

// One value for each bucket of the axis. They are computed while they are written, to save memory.
struct Series {
  using Value = std::optional<double>;
  static constexpr std::string_view kSchema = R"("type":"array","items":{"type":["number","null"]})";
  void write(JsonWriter& out) const {
    out.open('[');
    for (const std::int64_t start_us : axis) {
      const auto found = set.buckets.find(start_us);
      wire::write<std::optional<Decimal>>(out, found == set.buckets.end() ? Value() : value(found->second));
    }
    out.close(']');
  }

  const QueueSet& set;
  const std::vector<std::int64_t>& axis;
  Value (*value)(const BucketStats&);
};

template <Op op>
Series::Value count_of(const BucketStats& stats) {
  return stats.ops[op];
}

struct WorkloadSeries {
  const QueueSet& set;
  const std::vector<std::int64_t>& axis;
  Series push{set, axis, count_of<Op::push_messages>}, pop{set, axis, count_of<Op::pop_messages>};
  Series pop_empty{set, axis, count_of<Op::pop_empty>}, ack_failed{set, axis, count_of<Op::ack_failed>};
  Series parked{set, axis, [](const BucketStats& stats) { return Series::Value(stats.parked); }};
  Series avg_lag_ms{set, axis, [](const BucketStats& stats) { return average_ms(stats.ops.lag); }};
  Series max_lag_ms{set, axis, [](const BucketStats& stats) { return maximum_ms(stats.ops.lag); }};
};
BOOST_DESCRIBE_STRUCT(WorkloadSeries, (), (push, pop, pop_empty, ack_failed, parked, avg_lag_ms, max_lag_ms))
struct WorkloadSums {
  const QueueSet& set;
  const std::vector<std::int64_t>& axis;
  std::uint64_t queues = set.queues;
  WorkloadWindow window{set};
  WorkloadSeries series{set, axis};
  WorkloadNow now = set.now;
  static constexpr std::array kFields{
      field("series", "One value for each of `buckets`; null without activity.")};
};
BOOST_DESCRIBE_STRUCT(WorkloadSums, (), (queues, window, series, now))
struct WorkloadRow {
  Omitted<std::string> key, namespace_, task;
  std::optional<WorkloadSums> sums;
  static constexpr std::array kFields{field("sums").flatten()};
};
BOOST_DESCRIBE_STRUCT(WorkloadRow, (), (key, namespace_, task, sums))
struct Workload : History {
  GroupBy group_by;
  std::vector<InstantSeconds> buckets;
  std::vector<WorkloadRow> rows{};
  WorkloadRow tenant{};
  static constexpr std::array kFields{
      field("tenant", "All visible queues, whatever the filters. Empty if there are none.")};
};
BOOST_DESCRIBE_STRUCT(Workload, (History), (group_by, buckets, rows, tenant))

Reply<Workload> workload(Request& request, Query<WorkloadQuery> in) {
  const TimeBuckets range = in.range(request);
  const auto axis = range.starts(kBucketsMax + 1);
  if (axis.size() > kBucketsMax)
    return bad_request(fmt::format("from and to span more than {} buckets; shorten the range", kBucketsMax));
  broker::AdminService& admin = request.broker().admin();
  const auto queues = activity_of(request, {});
  std::map<std::string, StatsByBucket> histories;
  for (const auto& row : queue_history(admin.metrics(), request.tenant, queues, range))
    histories[row.queue][row.from_us].add(row);

  const query::QueueFilter filter{in.queue, in.namespace_, in.task};
  std::map<std::string, QueueSet> sets;
  QueueSet all;
  for (const auto& queue : queues) {
    all.add(queue, histories[queue.name]);
    if (filter.matches(queue.name, queue.row))
      sets[key_of(in.group_by, queue.name, queue.row)].add(queue, histories[queue.name]);
  }
  if (sets.size() * axis.size() > kRowBucketsMax)
    return bad_request(fmt::format(
        "{} rows of {} buckets exceed the limit of {} in total; shorten the range or add a filter",
        sets.size(), axis.size(), kRowBucketsMax));

  Workload out{{range}, in.group_by, views_of<InstantSeconds>(axis)};
  for (const auto& [key, set] : sets) {
    out.rows.push_back({key, {}, {}, WorkloadSums{set, axis}});
    if (in.group_by != GroupBy::queue) continue;
    out.rows.back().namespace_ = set.last_queue->namespace_name.value_or("");
    out.rows.back().task = set.last_queue->task.value_or("");
  }
  if (all.queues > 0) out.tenant.sums.emplace(WorkloadSums{all, axis});
  return out;
}

struct RetentionQuery : QueueRangeQuery {
  std::optional<GroupBy> group_by;
  static constexpr std::array kFields{
      field("group_by", "Adds `rows` with the totals of each value.").error(kBadGroupBy)};
};
BOOST_DESCRIBE_STRUCT(RetentionQuery, (QueueRangeQuery), (group_by))

std::uint64_t removed_messages(const broker::OpCounts& ops) {
  return ops[Op::removed_by_age] + ops[Op::removed_completed] + ops[Op::removed_by_wait];
}

struct Removals {
  std::uint64_t retention_msgs = 0, completed_retention_msgs = 0, eviction_msgs = 0;
  std::uint64_t total_msgs = 0, event_count = 0;
  static constexpr std::array kFields{
      field("retention_msgs", "Removed by retentionSeconds."),
      field("completed_retention_msgs", "Removed by completedRetentionSeconds."),
      field("eviction_msgs", "Removed by maxWaitTimeSeconds."),
      field("event_count", "Removals, each from one partition.")};

  void add(const broker::OpCounts& ops) {
    retention_msgs += ops[Op::removed_by_age];
    completed_retention_msgs += ops[Op::removed_completed];
    eviction_msgs += ops[Op::removed_by_wait];
    total_msgs += removed_messages(ops);
    event_count += ops[Op::retention_steps];
  }
};
BOOST_DESCRIBE_STRUCT(Removals, (),
                      (retention_msgs, completed_retention_msgs, eviction_msgs, total_msgs, event_count))
struct RetentionPoint {
  InstantSeconds bucket;
  Removals removals;
  static constexpr std::array kFields{field("removals").flatten()};
};
BOOST_DESCRIBE_STRUCT(RetentionPoint, (), (bucket, removals))
struct RetentionRow {
  std::string key;
  std::uint64_t queues = 0;
  Removals totals;
};
BOOST_DESCRIBE_STRUCT(RetentionRow, (), (key, queues, totals))
struct RetentionHistory : History {
  std::vector<RetentionPoint> series{};
  Removals totals{};
  Omitted<std::vector<RetentionRow>> rows{};
};
BOOST_DESCRIBE_STRUCT(RetentionHistory, (History), (series, totals, rows))

// Counts only the queues that had messages removed.
std::vector<RetentionRow> retention_rows(GroupBy group_by, const std::vector<query::QueueSummary>& queues,
                                         const std::map<std::string, broker::OpCounts>& by_queue) {
  std::map<std::string, RetentionRow> by_key;
  for (const query::QueueSummary& queue : queues) {
    if (!by_queue.contains(queue.name)) continue;
    RetentionRow& row = by_key[key_of(group_by, queue.name, queue.row)];
    ++row.queues;
    row.totals.add(by_queue.at(queue.name));
  }
  std::vector<RetentionRow> rows;
  rows.reserve(by_key.size());
  for (const auto& [key, row] : by_key) rows.push_back({key, row.queues, row.totals});
  std::ranges::stable_sort(rows, std::greater<>(), [](const auto& row) { return row.totals.total_msgs; });
  return rows;
}

Reply<RetentionHistory> retention(Request& request, Query<RetentionQuery> in) {
  const TimeBuckets range = in.range(request);
  broker::AdminService& admin = request.broker().admin();
  const auto queues = visible_queues(request, queues_of(admin, request.tenant, in.queue));
  RetentionHistory out{{range}};
  std::map<std::int64_t, Removals> buckets;
  std::map<std::string, broker::OpCounts> by_queue;
  for (const auto& row : queue_history(admin.metrics(), request.tenant, queues, range)) {
    if (removed_messages(row.ops) == 0) continue;
    buckets[row.from_us].add(row.ops);
    by_queue[row.queue] += row.ops;
    out.totals.add(row.ops);
  }
  for (const auto& [start_us, removals] : buckets) out.series.push_back({start_us, removals});
  if (in.group_by) out.rows = retention_rows(*in.group_by, queues, by_queue);
  return out;
}

struct LivenessQuery {
  std::optional<std::string> queue, namespace_, task;
  std::size_t limit = 20;
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{field("queue", "Only this queue."), label_filter("namespace_"),
                                      label_filter("task"),
                                      field("limit", "The number of queues.").clamp(1, 200).allow_empty()};
};
BOOST_DESCRIBE_STRUCT(LivenessQuery, (), (queue, namespace_, task, limit))
struct QueueLiveness {
  const query::QueueActivity& source;
  std::string_view queue = source.name;
  std::string namespace_ = source.row.namespace_name.value_or(""), task = source.row.task.value_or("");
  std::uint64_t partitions = source.partitions;
  std::uint64_t live_1h = source.written_in_hour, live_24h = source.written_in_day;
  std::uint64_t live_7d = source.written_in_week, created_24h = source.created_in_day;
  std::optional<InstantSeconds> oldest_write_at = source.oldest_write_at,
                                newest_write_at = source.newest_write_at;
  std::int64_t pending = source.stats.unconsumed;
};
BOOST_DESCRIBE_STRUCT(QueueLiveness, (),
                      (queue, namespace_, task, partitions, live_1h, live_24h, live_7d, created_24h,
                       oldest_write_at, newest_write_at, pending))
struct PartitionLiveness {
  InstantSeconds captured_at;
  std::vector<QueueLiveness> rows;
};
BOOST_DESCRIBE_STRUCT(PartitionLiveness, (), (captured_at, rows))

Reply<PartitionLiveness> partition_liveness(Request& request, Query<LivenessQuery> in) {
  auto queues = activity_of(request, {in.queue, in.namespace_, in.task});
  std::ranges::stable_sort(queues, std::greater<>(), &query::QueueActivity::partitions);
  queues.resize(std::min(queues.size(), in.limit));
  return PartitionLiveness{request.context->clock.wall_us(), views_of<QueueLiveness>(queues)};
}

struct RetainedPoint {
  InstantSeconds timestamp;
  std::int64_t messages = 0;
};
BOOST_DESCRIBE_STRUCT(RetainedPoint, (), (timestamp, messages))
struct RetainedMessages {
  std::array<RetainedPoint, 1> data_points;
  std::string_view interval;
  InstantSeconds from, to;
};
BOOST_DESCRIBE_STRUCT(RetainedMessages, (), (data_points, interval, from, to))

Reply<RetainedMessages> retained_messages(Request& request) {
  const std::int64_t now_us = request.context->clock.wall_us();
  RetainedPoint point{now_us};
  for (const auto& queue : activity_of(request, {})) point.messages += queue.stats.total;
  return RetainedMessages{{point}, "hour", now_us - kDayUs, now_us};
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  return {
      route<queue_ops>(get, "/api/v1/analytics/queue-ops", kRead, kInVisibleQueues, scan)
          .describe("queueOps", "Get queue counters", "Counts this node's requests by bucket and queue."),
      route<queue_lag>(get, "/api/v1/analytics/queue-lag", kRead, kInVisibleQueues, scan)
          .describe("queueLag", "Get delivery lag", "Returns it by bucket and queue, newest bucket first."),
      route<parked_replicas>(get, "/api/v1/analytics/queue-parked-replicas", kInspectNode, kInVisibleQueues,
                             scan)
          .describe("queueParkedReplicas", "Count waiting long polls",
                    "Returns those of this node, with its name, by bucket and queue."),
      route<throughput>(get, "/api/v1/analytics/throughput", kRead, kInVisibleQueues, scan)
          .on_start(serve_throughput)
          .describe("throughput", "Get message counts of all nodes",
                    "Sums each bucket over queues and nodes. Idle buckets are omitted."),
      route<workload>(get, "/api/v1/analytics/workload", kRead, kInVisibleQueues, scan)
          .describe("workload", "Get traffic and backlog",
                    "Groups this node's traffic and the current backlog by namespace, task or queue."),
      route<retention>(get, "/api/v1/analytics/retention", kRead, kInVisibleQueues, scan)
          .describe("retentionHistory", "Count messages removed by retention",
                    "Returns them by bucket and by the option that removed them."),
      route<partition_liveness>(get, "/api/v1/analytics/partition-liveness", kRead, kInVisibleQueues, scan)
          .describe("partitionLiveness", "Count recently written partitions",
                    "Returns the queues with the most partitions first."),
      route<retained_messages>(get, "/api/v1/status/analytics", kRead, kInVisibleQueues, scan)
          .describe("analytics", "Count retained messages", "Returns one data point, for the present."),
  };
}

}  // namespace queen::api::analytics_routes
