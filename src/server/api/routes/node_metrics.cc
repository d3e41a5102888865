// The history of this node's counters and gauges. These routes need no leader. The fields that are always
// null describe a database and thread pools that this broker does not have; clients expect them.
#include "api/routes/views.h"
#include "query/resources.h"

namespace queen::api::node_metrics_routes {
namespace {

using broker::BucketStats;
using broker::Gauge;
using broker::Op;
using broker::StatsByBucket;
using broker::TimeBuckets;

// How long after its last row a node is listed in `workers`, by the status and by the worker metrics.
constexpr std::int64_t kWorkerSeenUs = 2 * kMinuteUs, kWorkerListedUs = 5 * kMinuteUs;
constexpr std::size_t kTopErrors = 5;
constexpr std::string_view kWorker = "worker-0";

template <class Point>
std::vector<Point> newest_first(const StatsByBucket& buckets, const TimeBuckets& range) {
  std::vector<Point> points;
  for (auto at = buckets.rbegin(); at != buckets.rend(); ++at)
    points.push_back({at->second, at->second.ops, range, at->first});
  return points;
}

struct Worker {
  const BucketStats& stats;
  std::string_view hostname;
  int worker_id = 0;
  Decimal avg_event_loop_lag_ms = average_ms(stats.loop).value_or(0);
  Decimal max_event_loop_lag_ms = maximum_ms(stats.loop).value_or(0);
  Null free_slots{}, db_connections{}, job_queue_size{};
  std::uint64_t messages_processed =
      stats.ops[Op::push_messages] + stats.ops[Op::pop_messages] + stats.ops.acks();
  Omitted<InstantSeconds> last_seen{};
};
BOOST_DESCRIBE_STRUCT(Worker, (),
                      (hostname, worker_id, avg_event_loop_lag_ms, max_event_loop_lag_ms, free_slots,
                       db_connections, job_queue_size, messages_processed, last_seen))

struct StatusQuery : QueueRangeQuery {
  std::optional<std::string> namespace_, task;
  static constexpr std::array kFields{field("namespace_", "Only queues with this label."),
                                      field("task", "Only queues with this label.")};
};
BOOST_DESCRIBE_STRUCT(StatusQuery, (QueueRangeQuery), (namespace_, task))

std::optional<double> average_gauge(const BucketStats& stats, Gauge gauge, double unit) {
  return only_if(stats.gauges.samples > 0, average(stats.gauges[gauge].sum, stats.gauges.samples) / unit);
}

// The values of the node are null in a bucket without its samples, which a filter on queues can produce.
struct StatusPoint {
  const BucketStats& stats;
  const broker::OpCounts& ops;
  const TimeBuckets& range;
  InstantSeconds timestamp;
  std::uint64_t ingested = ops[Op::push_messages], processed = ops.acks(),
                pop_messages = ops[Op::pop_messages];
  Decimal ingested_per_second = range.per_second(ingested);
  Decimal processed_per_second = range.per_second(processed), pop_per_second = range.per_second(pop_messages);
  Decimal avg_lag_ms = average_ms(ops.lag).value_or(0), max_lag_ms = maximum_ms(ops.lag).value_or(0);
  std::optional<Decimal> avg_event_loop_lag_ms =
      only_if(stats.has_node_row, average_ms(stats.loop).value_or(0));
  std::optional<Decimal> max_event_loop_lag_ms =
      only_if(stats.has_node_row, maximum_ms(stats.loop).value_or(0));
  Null min_free_slots{};
  std::optional<std::uint64_t> db_errors = only_if(stats.has_node_row, ops[Op::errors]);
  std::uint64_t ack_failed = ops[Op::ack_failed], dlq_count = ops[Op::dead_letters];
  std::optional<Decimal> queen_cpu_user_pct = average_gauge(stats, Gauge::cpu_user, 100);
  std::optional<Decimal> queen_cpu_sys_pct = average_gauge(stats, Gauge::cpu_system, 100);
  std::optional<Decimal> queen_rss_mb = average_gauge(stats, Gauge::rss_bytes, 1 << 20);
  Null db_pool_active{}, db_pool_idle{}, db_pool_size{};
};
BOOST_DESCRIBE_STRUCT(StatusPoint, (),
                      (timestamp, ingested, processed, pop_messages, ingested_per_second,
                       processed_per_second, pop_per_second, avg_lag_ms, max_lag_ms, avg_event_loop_lag_ms,
                       max_event_loop_lag_ms, min_free_slots, db_errors, ack_failed, dlq_count,
                       queen_cpu_user_pct, queen_cpu_sys_pct, queen_rss_mb, db_pool_active, db_pool_idle,
                       db_pool_size))
struct StatusQueue {
  const query::QueueActivity& source;
  Uuid id = source.row.uuid;
  std::string_view name = source.name;
  std::optional<std::string_view> namespace_ = source.row.namespace_name, task = source.row.task;
  std::uint64_t partitions = source.partitions;
  std::int64_t total_consumed = source.consumed;
};
BOOST_DESCRIBE_STRUCT(StatusQueue, (), (id, name, namespace_, task, partitions, total_consumed))
struct RequestCounts {
  std::uint64_t push, pop, ack;
};
BOOST_DESCRIBE_STRUCT(RequestCounts, (), (push, pop, ack))
struct MessagesPerRequest {
  Decimal push, pop, ack;
};
BOOST_DESCRIBE_STRUCT(MessagesPerRequest, (), (push, pop, ack))
struct StatusMessages {
  const query::MessageStats& stats;
  const broker::OpCounts& ops;
  std::int64_t total = stats.total, pending = stats.unconsumed, processing = stats.processing;
  std::int64_t completed = stats.completed(), failed = 0, dead_letter = stats.dead_letter;
  RequestCounts requests{ops[Op::push_requests], ops[Op::pop_requests], ops[Op::ack_requests]};
  MessagesPerRequest batch_efficiency{average(ops[Op::push_messages], requests.push),
                                      average(ops[Op::pop_messages], requests.pop),
                                      average(ops.acks(), requests.ack)};
};
BOOST_DESCRIBE_STRUCT(StatusMessages, (),
                      (total, pending, processing, completed, failed, dead_letter, requests,
                       batch_efficiency))
struct StatusLeases {
  std::uint64_t active = 0, partitions_with_leases = 0;
  std::int64_t total_batch_size = 0, total_acked = 0;
};
BOOST_DESCRIBE_STRUCT(StatusLeases, (), (active, partitions_with_leases, total_batch_size, total_acked))
struct FrequentError {
  std::string error;
  std::uint64_t count;
};
BOOST_DESCRIBE_STRUCT(FrequentError, (), (error, count))
struct StatusDeadLetters {
  std::int64_t total_messages, current_messages;
  std::uint64_t affected_partitions = 0;
  std::vector<FrequentError> top_errors{};
};
BOOST_DESCRIBE_STRUCT(StatusDeadLetters, (),
                      (total_messages, current_messages, affected_partitions, top_errors))
struct StatusErrors {
  std::uint64_t db_errors, ack_failed, dlq_messages;
};
BOOST_DESCRIBE_STRUCT(StatusErrors, (), (db_errors, ack_failed, dlq_messages))
struct StatusJob {
  std::string name;
  std::size_t group;
  bool leader_only, active;
  std::optional<InstantMs> last_run_at;
  std::int64_t cpu_ms;
  std::uint64_t errors;
  std::optional<std::string> last_error;
  std::optional<InstantMs> last_error_at;
  static constexpr std::array kFields{
      field("group", "The Raft group."),
      field("active", "False if it waits for leadership, is turned off or has finished."),
      field("last_run_at", "Of its last step."),
      field("last_error", "It stays after the job has recovered.")};
};
BOOST_DESCRIBE_STRUCT(StatusJob, (),
                      (name, group, leader_only, active, last_run_at, cpu_ms, errors, last_error,
                       last_error_at))
struct NodeStatus : History {
  const StatsByBucket& buckets;
  const query::MessageStats& totals;
  const broker::OpCounts ops = total_of(buckets);
  std::size_t point_count = buckets.size();
  std::vector<StatusPoint> throughput = newest_first<StatusPoint>(buckets, range);
  std::vector<StatusQueue> queues{};
  StatusMessages messages{totals, ops};
  StatusLeases leases{};
  StatusDeadLetters dead_letter_queue{totals.dead_letter, totals.dead_letter};
  std::vector<Worker> workers{};
  StatusErrors errors{ops[Op::errors], ops[Op::ack_failed], ops[Op::dead_letters]};
  std::int64_t stats_age = -1;
  std::string_view engine = "raft";
  std::vector<StatusJob> jobs{};
  static constexpr std::array kFields{
      field("queues", "Those that have messages."),
      field("jobs", "The background jobs of this node, with totals since it started."),
      field("stats_age", "Seconds since the history was written, or -1.")};
};
BOOST_DESCRIBE_STRUCT(NodeStatus, (History),
                      (point_count, throughput, queues, messages, leases, dead_letter_queue, workers, errors,
                       stats_age, engine, jobs))

// Buckets the queue rows, and copies the node's gauges, event loop lag and error count into those buckets.
StatsByBucket queue_buckets(const std::vector<broker::QueueOpsRow>& rows, const StatsByBucket& of_node) {
  StatsByBucket out;
  for (const broker::QueueOpsRow& row : rows) out[row.from_us].add(row);
  for (auto& [start_us, stats] : out) {
    const auto node = of_node.find(start_us);
    if (node == of_node.end()) continue;
    stats.loop = node->second.loop;
    stats.gauges = node->second.gauges;
    stats.ops[Op::errors] = node->second.ops[Op::errors];
    stats.has_node_row = true;
  }
  return out;
}

Reply<NodeStatus> status(Request& request, Query<StatusQuery> in) {
  const std::int64_t now_us = request.context->clock.wall_us();
  const TimeBuckets range = in.range(request);
  broker::AdminService& admin = request.broker().admin();
  const auto current = admin.resources().queue_status(request.tenant, {in.queue, in.namespace_, in.task});
  StatsByBucket buckets = node_buckets(admin.metrics(), range);
  if (in.queue || in.namespace_ || in.task)
    buckets = queue_buckets(queue_history(admin.metrics(), request.tenant, current.queues, range), buckets);
  query::MessageStats totals;
  for (const query::QueueActivity& queue : current.queues) totals += queue.stats;

  NodeStatus out{{range}, buckets, totals};
  for (const query::QueueActivity& queue : current.queues) {
    out.leases.active += queue.leases;
    out.leases.partitions_with_leases += queue.leased_partitions;
    out.leases.total_batch_size += queue.leased_messages;
    if (queue.stats.total != 0) out.queues.push_back({queue});
  }
  out.dead_letter_queue.affected_partitions = current.dead_partitions;
  for (const auto& [error, count] :
       std::span(current.errors).first(std::min(current.errors.size(), kTopErrors)))
    out.dead_letter_queue.top_errors.push_back({error.empty() ? "unknown" : error, count});
  const auto recent = node_stats_since(admin.metrics(), now_us - kWorkerSeenUs);
  if (recent) out.workers.push_back({*recent, request.settings().node_name});
  if (const auto written_us = admin.metrics().written_until_us())
    out.stats_age = std::max<std::int64_t>(0, now_us - *written_us) / kSecondUs;
  for (std::size_t group = 0; group < group_count(*request.context); ++group) {
    const SharedContext context = request.context->group.all->find(group);
    if (!context) continue;
    for (const JobStatus& job : context->broker.admin().jobs().status())
      out.jobs.push_back({job.name, group, job.leader_only, job.active,
                          only_if<InstantMs>(job.last_run_at != 0, job.last_run_at), job.cpu_us / kMsUs,
                          job.errors, only_if(job.errors > 0, job.last_error),
                          only_if<InstantMs>(job.errors > 0, job.last_error_at)});
  }
  return out;
}

struct SystemQuery : RangeQuery {
  std::optional<std::string> hostname;
  std::string worker_id{kWorker};
  static constexpr std::array kFields{field("hostname", "Only this node."),
                                      field("worker_id", "Only this worker.")};
};
BOOST_DESCRIBE_STRUCT(SystemQuery, (RangeQuery), (hostname, worker_id))

struct GaugeSummary {
  Decimal avg;
  std::uint64_t min, max, last;
};
BOOST_DESCRIBE_STRUCT(GaugeSummary, (), (avg, min, max, last))
using Gauges = std::vector<std::pair<std::string_view, GaugeSummary>>;

Gauges summarize(const broker::GaugeSamples& samples,
                 std::initializer_list<std::pair<std::string_view, Gauge>> gauges) {
  Gauges out;
  for (const auto& [name, gauge] : gauges) {
    const broker::GaugeRange& range = samples[gauge];
    out.push_back({name, {average(range.sum, samples.samples), range.min, range.max, range.last}});
  }
  return out;
}

struct SystemGauges {
  const broker::GaugeSamples& samples;
  Gauges cpu = summarize(samples, {{"user_us", Gauge::cpu_user}, {"system_us", Gauge::cpu_system}});
  Gauges memory =
      summarize(samples, {{"rss_bytes", Gauge::rss_bytes}, {"virtual_bytes", Gauge::virtual_bytes}});
  JsonValue database = wire::raw(R"({"pool_size":null,"pool_idle":null,"pool_active":null})");
  JsonValue threadpool = wire::raw(
      R"({"db":{"pool_size":null,"queue_size":null},"system":{"pool_size":null,"queue_size":null}})");
  JsonValue shared_state = wire::raw(R"({"enabled":null})");
  Gauges registries = summarize(samples, {{"response", Gauge::waiting_pops}});
  Gauges raft = summarize(samples, {{"inflight", Gauge::inflight},
                                    {"applied_lag", Gauge::applied_lag},
                                    {"log_bytes", Gauge::log_bytes},
                                    {"log_files", Gauge::log_files},
                                    {"map_used_pct", Gauge::map_used_pct}});
  static constexpr bool kSnakeCase = true;
  static constexpr std::array kFields{field("cpu", "Percent of one core, times 100.")};
};
BOOST_DESCRIBE_STRUCT(SystemGauges, (), (cpu, memory, database, threadpool, shared_state, registries, raft))
struct SystemPoint {
  InstantMs timestamp;
  std::uint64_t sample_count;
  SystemGauges metrics;
};
BOOST_DESCRIBE_STRUCT(SystemPoint, (), (timestamp, sample_count, metrics))
struct SystemReplica {
  std::string_view hostname;
  std::uint16_t port;
  std::string_view worker_id = kWorker;
  std::vector<SystemPoint> time_series{};
};
BOOST_DESCRIBE_STRUCT(SystemReplica, (), (hostname, port, worker_id, time_series))
struct SystemMetrics {
  TimeRange time_range;
  std::size_t replica_count;
  std::span<const SystemReplica> replicas;
  std::int64_t bucket_minutes;
  std::size_t point_count;
};
BOOST_DESCRIBE_STRUCT(SystemMetrics, (), (time_range, replica_count, replicas, bucket_minutes, point_count))

Reply<SystemMetrics> system_metrics(Request& request, Query<SystemQuery> in) {
  const TimeBuckets range = in.range(request);
  SystemReplica node{request.settings().node_name, request.settings().port};
  StatsByBucket buckets;
  if (in.worker_id == kWorker && (!in.hostname || in.hostname == node.hostname))
    buckets = node_buckets(request.broker().admin().metrics(), range);
  for (const auto& [start_us, stats] : buckets)
    if (stats.gauges.samples > 0)
      node.time_series.push_back({start_us, stats.gauges.samples, {stats.gauges}});
  const std::span replicas(&node, node.time_series.empty() ? 0 : 1);
  return SystemMetrics{
      {range.from_us, range.to_us}, replicas.size(), replicas, range.minutes, node.time_series.size()};
}

struct WorkerQuery : RangeQuery {
  std::optional<std::string> hostname;
  std::int64_t worker_id = 0;
  static constexpr std::array kFields{field("hostname", "Only this node."),
                                      field("worker_id", "Only this worker.").range(0).allow_empty()};
};
BOOST_DESCRIBE_STRUCT(WorkerQuery, (RangeQuery), (hostname, worker_id))

struct WorkerPoint {
  const BucketStats& stats;
  const broker::OpCounts& ops;
  const TimeBuckets& range;
  InstantSeconds timestamp;
  std::uint64_t push_messages = ops[Op::push_messages], pop_messages = ops[Op::pop_messages];
  std::uint64_t ack_messages = ops.acks();
  std::uint64_t push_requests = ops[Op::push_requests], pop_requests = ops[Op::pop_requests];
  std::uint64_t ack_requests = ops[Op::ack_requests], jobs_done = push_requests;
  Decimal push_per_second = range.per_second(push_messages), pop_per_second = range.per_second(pop_messages);
  Decimal ack_per_second = range.per_second(ack_messages);
  Decimal avg_event_loop_lag_ms = average_ms(stats.loop).value_or(0);
  Decimal max_event_loop_lag_ms = maximum_ms(stats.loop).value_or(0);
  Decimal avg_lag_ms = average_ms(ops.lag).value_or(0), max_lag_ms = maximum_ms(ops.lag).value_or(0);
  std::uint64_t lag_count = ops.lag.count, db_errors = ops[Op::errors];
  std::uint64_t ack_success = ops[Op::ack_success], ack_failed = ops[Op::ack_failed];
  std::uint64_t dlq_count = ops[Op::dead_letters];
  Null avg_free_slots{}, min_free_slots{}, db_connections{};
  Null avg_job_queue_size{}, max_job_queue_size{}, backoff_size{};
};
BOOST_DESCRIBE_STRUCT(WorkerPoint, (),
                      (timestamp, push_messages, pop_messages, ack_messages, push_requests, pop_requests,
                       ack_requests, jobs_done, push_per_second, pop_per_second, ack_per_second,
                       avg_event_loop_lag_ms, max_event_loop_lag_ms, avg_lag_ms, max_lag_ms, lag_count,
                       db_errors, ack_success, ack_failed, dlq_count, avg_free_slots, min_free_slots,
                       db_connections, avg_job_queue_size, max_job_queue_size, backoff_size))
struct WorkerTotals {
  const broker::OpCounts ops;
  std::uint64_t total_push_messages = ops[Op::push_messages], total_pop_messages = ops[Op::pop_messages];
  std::uint64_t total_ack_messages = ops.acks();
  std::uint64_t total_push_requests = ops[Op::push_requests], total_pop_requests = ops[Op::pop_requests];
  std::uint64_t total_ack_requests = ops[Op::ack_requests], total_db_errors = ops[Op::errors];
  std::uint64_t total_ack_failed = ops[Op::ack_failed], total_dlq = ops[Op::dead_letters];
  std::int64_t pending_messages = 0;
};
BOOST_DESCRIBE_STRUCT(WorkerTotals, (),
                      (total_push_messages, total_pop_messages, total_ack_messages, total_push_requests,
                       total_pop_requests, total_ack_requests, total_db_errors, total_ack_failed, total_dlq,
                       pending_messages))
struct WorkerMetrics : History {
  const StatsByBucket& buckets;
  std::size_t point_count = buckets.size();
  std::vector<WorkerPoint> time_series = newest_first<WorkerPoint>(buckets, range);
  std::vector<Worker> workers{};
  std::vector<DeliveryLag> queues{};
  WorkerTotals summary{total_of(buckets)};
};
BOOST_DESCRIBE_STRUCT(WorkerMetrics, (History), (point_count, time_series, workers, queues, summary))

Reply<WorkerMetrics> worker_metrics(Request& request, Query<WorkerQuery> in) {
  const TimeBuckets range = in.range(request);
  const broker::Metrics& metrics = request.broker().admin().metrics();
  const std::string& hostname = request.settings().node_name;
  const bool this_node = in.worker_id == 0 && (!in.hostname || in.hostname == hostname);
  const StatsByBucket buckets = this_node ? node_buckets(metrics, range) : StatsByBucket();
  const auto queues = request.broker().admin().resources().activity(request.tenant, {});
  WorkerMetrics out{{range}, buckets};
  for (const auto& queue : queues) out.summary.pending_messages += queue.stats.unconsumed;
  if (!this_node) return out;

  const auto recent = node_stats_since(metrics, request.context->clock.wall_us() - kWorkerListedUs);
  if (recent)
    out.workers.push_back({.stats = *recent, .hostname = hostname, .last_seen = recent->last_seen_us});
  std::map<std::string, broker::LagSum> lags;
  for (const auto& row : queue_history(metrics, request.tenant, queues, range))
    if (row.ops.lag.count > 0) lags[row.queue] += row.ops.lag;
  for (const auto& [queue, lag] : lags) out.queues.push_back(delivery_lag(queue, lag));
  std::ranges::stable_sort(out.queues, std::greater<>(), &DeliveryLag::pop_count);
  return out;
}

struct Buffers {
  std::uint64_t pending, failed = 0, worker = 0;
  std::string_view engine = "raft";
  bool spool = false;
};
BOOST_DESCRIBE_STRUCT(Buffers, (), (pending, failed, worker, engine, spool))

Reply<Buffers> buffers(Request& request) {
  return Buffers{request.broker().admin().metrics().gauges().inflight};
}

struct SharedState {
  bool enabled = true;
  std::string_view reason = "raft_state_machine";
  std::uint64_t applied_index, durable_index, queues;
  static constexpr std::array kFields{field("queues", "Of the request's tenant.")};
};
BOOST_DESCRIBE_STRUCT(SharedState, (), (enabled, reason, applied_index, durable_index, queues))

Reply<SharedState> shared_state(Request& request) {
  broker::AdminService& admin = request.broker().admin();
  const broker::ReplicaGauges now = admin.metrics().gauges();
  const std::size_t queues = admin.queues(request.tenant, query::QueueDetail::names).queues.size();
  return SharedState{.applied_index = now.applied, .durable_index = now.durable, .queues = queues};
}

struct StatsRefreshed {
  bool success = true, refreshed = false;
  std::string_view engine = "raft";
};
BOOST_DESCRIBE_STRUCT(StatsRefreshed, (), (success, refreshed, engine))

Reply<StatsRefreshed> refresh(Request&) {
  return StatsRefreshed{};
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  return {
      route<status>(get, "/api/v1/status", kInspectNode, kNoResource, scan)
          .in_tenant_group()
          .describe("status", "Get throughput and queue status",
                    "Returns this node's throughput per bucket, newest first, current queue statistics and "
                    "its background jobs."),
      route<system_metrics>(get, "/api/v1/analytics/system-metrics", kInspectNode, kNoResource, scan)
          .describe("systemMetrics", "Get node gauges", "Returns its CPU, memory and log usage per bucket."),
      route<worker_metrics>(get, "/api/v1/analytics/worker-metrics", kInspectNode, kNoResource, scan)
          .in_tenant_group()
          .describe("workerMetrics", "Get node counters", "Counts its requests and messages per bucket."),
      route<buffers>(get, "/api/v1/status/buffers", kInspectNode, kNoResource, bounded)
          .describe("buffers", "Count log entries in flight", "`pending` are proposed and not yet applied."),
      route<shared_state>(get, "/api/v1/system/shared-state", kAdministerNode, kNoResource, scan)
          .in_tenant_group()
          .describe("sharedState", "Get the progress of the state machine",
                    "Returns the applied and the checkpointed log index of this node."),
      route<refresh>(post, "/api/v1/stats/refresh", kAdministerNode, kNoResource, bounded)
          .describe("refreshStats", "Refresh statistics", "Does nothing. It is kept for older clients."),
  };
}

}  // namespace queen::api::node_metrics_routes
