// Prometheus exposition of the broker's metrics.
#include <malloc.h>

#include <algorithm>
#include <map>
#include <optional>
#include <set>

#include "base/metrics_page.h"
#include "broker/metrics/state_sample.h"
#include "broker/quota/held_memory.h"
#include "ephemeral/engine.h"
#include "ops/ops.h"
#include "placement/move_watch.h"
#include "query/state/state_reads.h"

namespace queen::ops {
namespace {

using broker::Op;
using Type = MetricsPage::Type;

void write_counters(MetricsPage& out, const broker::OpCounts& total) {
  out.counter("queen_process_push_requests_total", "Push requests completed.", total[Op::push_requests]);
  out.counter("queen_process_pop_requests_total", "Pop requests completed.", total[Op::pop_requests]);
  out.counter("queen_process_ack_requests_total", "Ack requests completed.", total[Op::ack_requests]);
  out.counter("queen_process_transactions_total", "Transactions committed.", total[Op::transactions]);
  out.counter("queen_process_errors_total", "Pushes, pops, acks and transactions that the server failed.",
              total[Op::errors]);
  out.counter("queen_process_push_messages_total", "Messages stored.", total[Op::push_messages]);
  out.counter("queen_process_pop_messages_total", "Messages delivered.", total[Op::pop_messages]);
  out.counter("queen_process_ack_messages_total", "Messages acknowledged.", total.acks());
  out.counter("queen_queue_full_total", "Requests that were refused because a queue was full.",
              total[Op::queue_full]);
  out.counter("queen_timers_fired_total", "Timers that became messages.", total[Op::timers_fired]);
  out.counter("queen_timers_dlq_total", "Timers that became dead letters.", total[Op::timers_dead_lettered]);
  out.counter("queen_dlq_redriven_total", "Dead letters that were redriven.", total[Op::redriven]);
  out.family("queen_stream_cycles_total", Type::Counter, "Cycles of stream queries.");
  out.sample({{"result", "committed"}}, total[Op::stream_cycles]);
  out.sample({{"result", "rejected"}}, total[Op::stream_cycles_rejected]);
}

// mallinfo(3) walks the free lists while it blocks allocations, and its counters have 32 bits. So it is
// called only in a small process. `rss_bytes` is 0 if it is not known.
void write_heap(MetricsPage& out, std::uint64_t rss_bytes) {
  constexpr std::uint64_t kRssBytesMax = 512ULL << 20;
  if (rss_bytes == 0 || rss_bytes > kRssBytesMax) return;
#if __GLIBC_PREREQ(2, 33)
  const auto heap = ::mallinfo2();
#else
  const auto heap = ::mallinfo();  // NOLINT(concurrency-mt-unsafe): mallopt() is called only at startup
#endif
  out.gauge(
      "queen_process_heap_bytes", "Bytes that are allocated and not freed.",
      std::uint64_t{static_cast<std::uint32_t>(heap.uordblks)} + static_cast<std::uint32_t>(heap.hblkhd));
}

void write_process(MetricsPage& out, const std::vector<broker::Broker*>& brokers) {
  const broker::Metrics& metrics = brokers.front()->admin().metrics();
  broker::OpCounts total;
  std::map<std::string, std::uint64_t> parked;
  for (broker::Broker* broker : brokers) {
    total += broker->admin().metrics().totals();
    for (const auto& pops : broker->admin().metrics().parked()) parked[pops.queue] += pops.count;
  }
  out.gauge("queen_uptime_seconds", "Seconds since the process began to serve.",
            static_cast<std::uint64_t>(metrics.uptime_us() / 1'000'000));
  const broker::ProcessUsage process = metrics.process();
  out.gauge("queen_process_resident_memory_bytes", "Resident memory of the process.", process.rss_bytes);
  write_heap(out, process.rss_bytes);
  out.counter("queen_process_cpu_seconds_total", "User and system CPU time of the process.",
              static_cast<double>(process.cpu_user_us + process.cpu_system_us) / 1e6);
  write_counters(out, total);
  out.family("queen_parked_long_polls", Type::Gauge, "Waiting long polls across all tenants.");
  for (const auto& [queue, count] : parked) out.sample({{"queue", queue}}, count);
  const broker::LagSum loop = metrics.loop_lag();
  const double average =
      loop.count == 0 ? 0 : static_cast<double>(loop.sum_us) / static_cast<double>(loop.count) / 1000;
  out.gauge("queen_event_loop_lag_avg_milliseconds", "Average lateness of a 100 ms timer since startup.",
            average);
}

void write_log(MetricsPage& out, const broker::ReplicaGauges& now, const broker::Health& health) {
  out.family("queen_raft_index", Type::Gauge, "Last log index at each stage.");
  out.sample({{"kind", "log"}}, now.log_index);
  out.sample({{"kind", "committed"}}, now.committed);
  out.sample({{"kind", "applied"}}, now.applied);
  out.sample({{"kind", "durable"}}, now.durable);
  if (health.cluster) out.sample({{"kind", "purged"}}, health.cluster->purged.value);
  out.gauge("queen_raft_inflight", "Entries proposed or committed and not applied.", now.inflight);
  out.family("queen_raft_log_storage", Type::Gauge, "Number and total size of the log files.");
  out.sample({{"kind", "files"}}, now.log_files);
  out.sample({{"kind", "bytes"}}, now.log_bytes);
  out.gauge("queen_raft_storage_full", "1 while writes are rejected for lack of disk space.",
            std::uint64_t{now.storage_full ? 1U : 0U});
  out.counter("queen_consume_cold_claims_total",
              "Claims whose first message had been evicted from the in-memory index.", health.claims.cold);
  out.family("queen_consume_claims_total", Type::Counter, "Claims, by where their messages were found.");
  out.sample({{"source", "memory"}}, health.claims.from_memory);
  out.sample({{"source", "log"}}, health.claims.from_log);
  out.gauge("queen_recent_messages_bytes", "Memory of the recent messages that are kept for pops.",
            health.recent_message_bytes);
  out.gauge("queen_erasures_running", "Erasures that wait for the files of a node or for the lake.",
            health.erasures_running);
  out.counter("queen_log_cleaner_passes_total", "Passes over compacted partitions that were completed.",
              health.cleaner.passes);
  out.counter("queen_log_cleaner_removed_records_total", "Records that those passes removed.",
              health.cleaner.records_removed);
  out.counter("queen_log_cleaner_written_bytes_total", "Bytes of surviving records that passes wrote.",
              health.cleaner.bytes_written);
  out.gauge("queen_log_cleaner_due_partitions", "Partitions that are in a pass or wait for one.",
            health.cleaner.partitions_due);
  out.gauge("queen_clock_lead_milliseconds", "How far log time is ahead of the wall clock.",
            static_cast<double>(health.clock_lead_us) / 1000);
}

void write_memory(MetricsPage& out, const broker::ReplicaGauges& now) {
  out.gauge("queen_memory_pressure", "1 while writes are rejected for lack of memory.",
            std::uint64_t{now.memory_pressure ? 1U : 0U});
  out.gauge("queen_write_stall_seconds", "How long writes have been waiting for a checkpoint to free memory.",
            static_cast<double>(now.stall_us) / 1e6);
  out.family("queen_longest_step_cpu_seconds", Type::Gauge,
             "CPU time of the longest step in the last 30 to 60 seconds. Other writes wait for a step.");
  out.sample({{"stage", "plan"}}, static_cast<double>(now.plan_step_us) / 1e6);
  out.sample({{"stage", "apply"}}, static_cast<double>(now.apply_step_us) / 1e6);
  out.family("queen_memory_bytes", Type::Gauge, "Anonymous memory of the process, and its limit.");
  out.sample({{"kind", "used"}}, now.memory_used_bytes);
  out.sample({{"kind", "limit"}}, now.memory_limit_bytes);
  out.family("queen_dedup_memory_bytes", Type::Gauge, "Memory of the append rows and of the id filter.");
  out.sample({{"kind", "rows"}}, now.dedup_row_bytes);
  out.sample({{"kind", "filter"}}, now.dedup_filter_bytes);
  out.gauge("queen_dedup_indexed_ids", "Transaction ids in the index on disk.", now.dedup_indexed_ids);
  out.counter("queen_dedup_lookups_total", "Transaction ids that were looked up on disk.", now.dedup_lookups);
}

void write_storage(MetricsPage& out, const broker::ReplicaGauges& now, const broker::Health& health) {
  out.gauge("queen_disk_used_ratio", "Used share of the data volume.", now.disk_used_pct / 100);
  out.gauge("queen_disk_high_watermark_ratio", "Used share at which writes are rejected.",
            now.disk_high_pct / 100);
  out.counter("queen_log_syncs_total", "Group commits synced to disk.", now.syncs);
  out.counter("queen_log_sync_seconds_total", "Time spent in those syncs.",
              static_cast<double>(now.sync_us) / 1e6);
  out.family("queen_stage_cpu_seconds_total", Type::Counter,
             "Estimated CPU time of a stage of the write path, which can use one core.");
  for (const auto& [name, us] : health.stage_cpu_us)
    out.sample({{"stage", name.substr(name.find('-') + 1)}}, static_cast<double>(us) / 1e6);
  out.gauge("queen_log_damaged_files", "Log files with corrupt records.", health.damaged.size());
  out.gauge("queen_writes_stopped", "1 after a failure has stopped writes until a restart.",
            !health.stopped_cause.empty());
  if (now.sample_age_us) {
    out.gauge("queen_state_sample_age_seconds",
              "Time since the start of the scan that the metrics of queues and groups come from.",
              static_cast<double>(*now.sample_age_us) / 1e6);
  }
}

// The label is not `job`, which Prometheus sets itself. The text of an error is only in the status.
void write_jobs(MetricsPage& out, const std::vector<JobStatus>& jobs) {
  const auto write = [&](std::string_view name, Type type, std::string_view help, auto value, double unit) {
    out.family(name, type, help);
    for (const JobStatus& job : jobs)
      out.sample({{"name", job.name}}, static_cast<double>(job.*value) / unit);
  };
  write("queen_job_active", Type::Gauge, "1 while the job runs on this node.", &JobStatus::active, 1);
  write("queen_job_cpu_seconds_total", Type::Counter, "CPU time of the job.", &JobStatus::cpu_us, 1e6);
  write("queen_job_errors_total", Type::Counter, "Errors of the job.", &JobStatus::errors, 1);
  write("queen_job_last_run_timestamp_seconds", Type::Gauge, "Time of its last step, or 0.",
        &JobStatus::last_run_at, 1e6);
  write("queen_job_last_error_timestamp_seconds", Type::Gauge, "Time of its last error, or 0.",
        &JobStatus::last_error_at, 1e6);
}

void write_warnings(MetricsPage& out, const Warnings& warnings) {
  std::set<std::string> codes;
  for (const auto& [code, text] : warnings) codes.insert(code);
  out.family("queen_health_warning", Type::Gauge, "1 for each warning of /health.");
  for (const std::string& code : codes) out.sample({{"code", code}}, 1);
}

void write_consensus(MetricsPage& out, const replica::ClusterStatus& cluster, const broker::Health& health) {
  out.gauge("queen_raft_term", "The current term.", cluster.term);
  out.gauge("queen_raft_is_leader", "1 on the leader.", cluster.role == replica::Role::leader);
  out.gauge("queen_raft_has_leader", "1 while this node knows a leader.", cluster.leader.value != 0);
  out.gauge("queen_raft_apply_lag_seconds", "Time since this node had last applied every committed entry.",
            static_cast<double>(health.apply_lag_us) / 1e6);
  out.gauge("queen_raft_data_through_timestamp_seconds", "Log time up to which this node has every write.",
            static_cast<double>(health.data_through_us) / 1e6);
  if (cluster.quorum_age_us) {
    out.gauge("queen_raft_quorum_age_seconds", "Time since a leader last heard from a majority.",
              static_cast<double>(*cluster.quorum_age_us) / 1e6);
  }
  out.gauge("queen_raft_log_cache_bytes", "Memory used by cached log entries.", cluster.cache_bytes);
  const auto& counters = cluster.counters;
  out.counter("queen_raft_proposals_total", "Entries proposed by this node.", counters.proposals);
  out.counter("queen_raft_leader_changes_total", "Leader changes seen by this node.",
              counters.leader_changes);
  out.counter("queen_raft_messages_dropped_total", "Messages to other nodes that could not be sent.",
              counters.messages_dropped);
  out.counter("queen_raft_snapshots_offered_total", "Snapshots offered to other nodes.",
              counters.snapshots_offered);
}

// Only the leader reports each member's progress, so that a cluster has one series per member.
void write_members(MetricsPage& out, const replica::ClusterStatus& cluster) {
  const std::size_t voters = cluster.membership.voters();
  out.family("queen_raft_members", Type::Gauge, "Members of the cluster.");
  out.sample({{"kind", "voter"}}, voters);
  out.sample({{"kind", "learner"}}, cluster.membership.members.size() - voters);
  if (cluster.role != replica::Role::leader) return;
  out.family("queen_raft_member_live", Type::Gauge,
             "1 if the member responded within three election timeouts.");
  for (const auto& member : cluster.progress)
    out.sample({{"node", std::to_string(member.id.value)}}, member.live);
  out.family("queen_raft_member_lag_entries", Type::Gauge,
             "Entries of the leader's log that the member lacks.");
  for (const auto& member : cluster.progress)
    out.sample({{"node", std::to_string(member.id.value)}}, replica::entries_behind(cluster, member));
  out.family("queen_raft_member_lag_seconds", Type::Gauge,
             "Age of the oldest committed entry that the member lacks.");
  for (const auto& member : cluster.progress)
    out.sample({{"node", std::to_string(member.id.value)}}, static_cast<double>(member.lag_us) / 1e6);
  out.family("queen_raft_member_has_copy", Type::Gauge,
             "0 while the member has not loaded its first snapshot, or has lost its data.");
  for (const auto& member : cluster.progress)
    out.sample({{"node", std::to_string(member.id.value)}}, !member.no_copy);
}

void write_queues(MetricsPage& out, broker::Broker& broker, const broker::Health& health) {
  const auto rows = broker.admin().metrics().last_rows();
  out.family("queen_queue_pop_lag_milliseconds", Type::Gauge,
             "Time from message creation to delivery in the last metrics interval.");
  for (const auto& row : rows) {
    const broker::LagSum& lag = row.ops.lag;
    if (lag.count == 0) continue;
    const double average = static_cast<double>(lag.sum_us) / static_cast<double>(lag.count) / 1000;
    const double most = static_cast<double>(lag.max_us) / 1000;
    out.sample(tenant_labels(row.tenant, {{"queue", row.queue}, {"stat", "avg"}}), average);
    out.sample(tenant_labels(row.tenant, {{"queue", row.queue}, {"stat", "max"}}), most);
  }
  out.family("queen_queue_conflated_per_minute", Type::Gauge,
             "Messages skipped by conflation in the last metrics interval.");
  for (const auto& row : rows)
    if (row.ops[Op::conflated] > 0)
      out.sample(tenant_labels(row.tenant, {{"queue", row.queue}}), row.ops[Op::conflated]);
  out.family("queen_retention_hold_bytes", Type::Gauge,
             "Approximate bytes kept only by a sink's retention hold, as of the last retention scan.");
  for (const auto& hold : health.retention_holds)
    out.sample(tenant_labels(hold.tenant, {{"queue", hold.queue}}), hold.bytes);
  const auto of_group = [&out](const broker::Health::ExpiredLeases& of, std::uint64_t value) {
    out.sample(tenant_labels(of.tenant, {{"queue", of.queue}, {"group", of.group}}), value);
  };
  out.family("queen_expired_leases", Type::Gauge, "Leases expired since startup, per group.");
  for (const auto& expired : health.expired_leases) of_group(expired, expired.count);
  out.family("queen_repeated_lease_expiries_total", Type::Counter,
             "Expired leases whose first message had expired before.");
  for (const auto& expired : health.expired_leases) of_group(expired, expired.repeated);
}

// The series of queues need no label for the Raft group, because a tenant is in only one.
void write_group(MetricsPage& out, broker::Broker& broker, const broker::Health& health,
                 const MetricsPage::Labels& labels) {
  MetricsPage log, queues;
  const broker::ReplicaGauges now = broker.admin().metrics().gauges();
  write_log(log, now, health);
  write_memory(log, now);
  write_storage(log, now, health);
  write_jobs(log, health.jobs);
  if (health.cluster) {
    write_consensus(log, *health.cluster, health);
    write_members(log, *health.cluster);
  }
  out.merge(std::move(log), labels);
  write_queues(queues, broker, health);
  out.merge(std::move(queues));
}

using broker::Series;
using broker::StateSample;

double count_of(const Series& series) {
  return static_cast<double>(series.count);
}
double bytes_of(const Series& series) {
  return static_cast<double>(series.bytes);
}
double age_of(const Series& series) {
  return static_cast<double>(series.age_us) / 1e6;
}

struct SeriesFamily {
  std::string_view name, help;
  double (*value)(const Series&);
  std::string name_label = "queue";
  Type type = Type::Gauge;
};

// Each family has at most QUEEN_METRICS_SERIES_MAX named series, and one with the label `overflow="true"` for
// all others.
void write_series(MetricsPage& out, const broker::TopSeries& top, const SeriesFamily& family) {
  out.family(family.name, family.type, family.help);
  for (const Series& series : top.largest()) {
    MetricsPage::Labels labels{{family.name_label, series.name}};
    if (!series.group.empty()) labels.push_back({"group", series.group});
    if (!series.limit.empty()) labels.push_back({"limit", std::string(series.limit)});
    out.sample(tenant_labels(series.tenant, std::move(labels)), family.value(series));
  }
  if (top.overflow()) out.sample({{"overflow", "true"}}, family.value(*top.overflow()));
}

void merge_sample(StateSample& sum, const StateSample& other) {
  for (const auto series : {&StateSample::queues, &StateSample::dead_letters, &StateSample::pauses,
                            &StateSample::groups, &StateSample::limited, &StateSample::holds,
                            &StateSample::sizes, &StateSample::waiting_timers, &StateSample::timers,
                            &StateSample::streams, &StateSample::dropped, &StateSample::removed_dead_letters})
    (sum.*series).merge(other.*series);
  sum.queue_count += other.queue_count;
  sum.partitions += other.partitions;
  sum.timers_due += other.timers_due;
  sum.timers_late_us = std::max(sum.timers_late_us, other.timers_late_us);
}

void write_sample(MetricsPage& out, const StateSample& sample) {
  out.gauge("queen_queues", "Queues of all tenants.", sample.queue_count);
  out.gauge("queen_partitions", "Partitions of all queues.", sample.partitions);
  write_series(out, sample.queues,
               {"queen_queue_retained_messages", "Messages that a queue retains.", count_of});
  write_series(out, sample.queues,
               {"queen_queue_retained_bytes", "Size of a queue's messages before compression.", bytes_of});
  write_series(out, sample.dead_letters, {"queen_dlq_depth_by_queue", "Dead letters of a queue.", count_of});
  write_series(out, sample.removed_dead_letters,
               {"queen_dlq_removed_total", "Dead letters removed by a queue's bounds of age and count.",
                count_of, "queue", Type::Counter});
  write_series(
      out, sample.dropped,
      {"queen_queue_dropped_messages_total", "Messages that used up their retries and left no dead letter.",
       count_of, "queue", Type::Counter});
  write_series(out, sample.pauses,
               {"queen_queue_pauses", "Pauses of a queue, its groups and its partitions.", count_of});
  write_series(
      out, sample.groups,
      {"queen_consumer_group_lag_messages", "Messages that a group has not acknowledged.", count_of});
  write_series(out, sample.groups,
               {"queen_consumer_group_lag_seconds",
                "Age of the oldest message that a group has not acknowledged.", age_of});
  write_series(out, sample.limited,
               {"queen_consumer_group_limited_messages",
                "Messages of a group that wait for a limit or a hold.", count_of});
  write_series(out, sample.holds,
               {"queen_consumer_group_held_partitions", "Partitions that are held for a group.", count_of});
  write_series(out, sample.sizes,
               {"queen_queue_backlog_messages", "The backlog that a queue's maxSize bounds.", count_of});
  write_series(out, sample.sizes, {"queen_queue_backlog_limit_messages", "A queue's maxSize.", bytes_of});
  write_series(out, sample.waiting_timers,
               {"queen_timers_waiting", "Due timers that wait for room in their queue.", count_of});
  write_series(out, sample.timers, {"queen_timers_pending", "Timers that have not fired.", count_of});
  out.gauge("queen_timers_due", "Timers that are due and have not fired.", sample.timers_due);
  out.gauge("queen_timers_oldest_late_seconds", "How long the oldest due timer has been due.",
            static_cast<double>(sample.timers_late_us) / 1e6);
  write_series(out, sample.streams,
               {"queen_stream_state_rows", "State rows of a stream query.", count_of, "query"});
  write_series(out, sample.streams,
               {"queen_stream_state_bytes", "Size of a stream query's state.", bytes_of, "query"});
}

void write_tenant_memory(MetricsPage& out, const std::vector<broker::Broker*>& brokers) {
  constexpr std::size_t kTenantsMax = 100;
  store::MemoryByTenant sum;
  std::int64_t consumer_bytes = 0, consumer_bytes_max = 0;
  for (broker::Broker* broker : brokers) {
    const broker::HeldMemory& memory = broker->admin().held_memory();
    for (const auto& [tenant, bytes] : memory.totals()) sum[tenant] += bytes;
    consumer_bytes += memory.consumer_bytes();
    consumer_bytes_max += memory.consumer_bytes_max();
  }
  std::vector<std::pair<std::string, std::int64_t>> largest(sum.begin(), sum.end());
  std::ranges::stable_sort(largest, std::greater(), [](const auto& tenant) { return tenant.second; });
  largest.resize(std::min(largest.size(), kTenantsMax));
  out.family("queen_tenant_memory_bytes", Type::Gauge,
             "Memory in a tenant's account, for the 100 largest tenants.");
  for (const auto& [tenant, bytes] : largest) out.sample(tenant_labels(tenant, {}), bytes);
  out.gauge("queen_tenant_memory_limit_bytes", "Memory that each tenant but the default one may use.",
            brokers.front()->admin().metrics().gauges().tenant_limit_bytes);
  out.gauge("queen_consumer_memory_bytes", "Memory of Kafka members, share sessions and listed consumers.",
            consumer_bytes);
  out.gauge("queen_consumer_memory_limit_bytes", "Memory that those may use.", consumer_bytes_max);
}

MetricsPage engine_page(const ephemeral::Engine& engine, std::int64_t bytes_max) {
  MetricsPage out;
  out.gauge("queen_ephemeral_bytes", "Memory used by ephemeral queues.", engine.bytes());
  out.gauge("queen_ephemeral_limit_bytes", "Memory that ephemeral queues may use.", bytes_max);
  out.gauge("queen_ephemeral_parked_pops", "Waiting long polls of ephemeral queues.", engine.parked());
  const ephemeral::Drops drops = engine.drops();
  out.family("queen_ephemeral_dropped_total", Type::Counter, "Ephemeral messages dropped.");
  out.sample({{"cause", "bounds"}}, drops.bounds);
  out.sample({{"cause", "ttl"}}, drops.ttl);
  out.sample({{"cause", "retry"}}, drops.retry);
  return out;
}

// Writes the latest samples of the Raft groups that this node leads. Does not read the store.
void write_state(MetricsPage& out, const std::vector<broker::Broker*>& brokers) {
  std::optional<StateSample> sum;
  for (broker::Broker* broker : brokers) {
    const auto sample = broker->admin().metrics().state();
    if (sample && sum) merge_sample(*sum, *sample);
    if (sample && !sum) sum = *sample;
  }
  if (sum) write_sample(out, *sum);
  write_tenant_memory(out, brokers);
}

// Every node reports these of every group, so they remain when all nodes of a group are down.
void write_placed_groups(MetricsPage& out, const placement::View& view) {
  out.family("queen_placement_has_leader", Type::Gauge, "1 while a node that responds leads the group.");
  for (std::size_t group = 1; group < view.map.groups.size(); ++group)
    out.sample({{"group", std::to_string(group)}}, view.leader(group) != NodeId{});

  out.family("queen_placement_move_stalled", Type::Gauge,
             "1 while a new replica of the group makes no progress.");
  for (std::size_t group = 1; group < view.map.groups.size(); ++group) {
    const auto is_stalled = [&](const placement::Replica& one) {
      return one.state == placement::ReplicaState::joining &&
             !placement::stall_of_move(view, group, one.node).empty();
    };
    out.sample({{"group", std::to_string(group)}},
               std::ranges::any_of(view.map.groups[group].replicas, is_stalled));
  }
}

}  // namespace

http::Response prometheus_response(const broker::Replicas& replicas, const Warnings& of_process,
                                   std::string_view more) {
  MetricsPage out;
  const auto by_group = replicas.all();
  std::vector<broker::Broker*> brokers;
  for (const auto& broker : by_group)
    if (broker) brokers.push_back(broker.get());
  write_process(out, brokers);
  Warnings warnings = of_process;
  for (std::size_t group = 0; group < by_group.size(); ++group) {
    if (!by_group[group]) continue;
    MetricsPage::Labels labels;
    if (by_group.size() > 1) labels.push_back({"group", std::to_string(group)});
    const broker::Health health = by_group[group]->admin().health();
    write_group(out, *by_group[group], health, labels);
    warnings.insert(warnings.end(), health.warnings.begin(), health.warnings.end());
  }
  write_warnings(out, warnings);
  write_state(out, brokers);
  out.drop_empty_families();
  return {200, "text/plain; version=0.0.4", out.text() + std::string(more)};
}

std::string ephemeral_metrics(std::span<const ephemeral::Engine* const> engines, std::int64_t bytes_max,
                              std::size_t series_max) {
  MetricsPage out;
  broker::TopSeries queues(series_max);
  std::uint64_t queue_count = 0;
  for (std::size_t group = 0; group < engines.size(); ++group) {
    if (engines[group] == nullptr) continue;
    MetricsPage::Labels labels;
    if (engines.size() > 1) labels.push_back({"group", std::to_string(group)});
    out.merge(engine_page(*engines[group], bytes_max), labels);
    engines[group]->each_size([&](const auto& name, std::uint64_t messages, std::int64_t bytes) {
      ++queue_count;
      if (messages > 0) queues.add({name.tenant, name.queue, {}, static_cast<std::int64_t>(messages), bytes});
    });
  }
  out.gauge("queen_ephemeral_queues", "Ephemeral queues in this node's memory.", queue_count);
  write_series(out, queues, {"queen_ephemeral_queue_messages", "Messages of an ephemeral queue.", count_of});
  write_series(out, queues,
               {"queen_ephemeral_queue_bytes", "Payload bytes of an ephemeral queue.", bytes_of});
  out.drop_empty_families();
  return out.text();
}

std::string placement_metrics(const placement::View& view) {
  MetricsPage out;
  const auto groups = std::span(view.map.groups).subspan(1);
  out.family("queen_placement_replicas", Type::Gauge, "Replicas that the placement map lists for this node.");
  boost::mp11::mp_for_each<boost::describe::describe_enumerators<placement::ReplicaState>>([&](auto state) {
    out.sample({{"state", state.name}},
               std::ranges::count_if(groups, [&](const placement::GroupEntry& group) {
                 return group.on(view.self) != nullptr && group.on(view.self)->state == state.value;
               }));
  });
  out.family("queen_placement_missing_voters", Type::Gauge,
             "QUEEN_RAFT_REPLICAS minus the voters of a group that respond and report no problem.");
  for (std::size_t group = 1; group < view.map.groups.size(); ++group) {
    const auto sound =
        std::ranges::count_if(view.map.groups[group].replicas, [&](const placement::Replica& one) {
          const placement::NodeReport* node = view.report(one.node);
          const placement::ReplicaReport* replica = node != nullptr ? node->of(group) : nullptr;
          return one.voter && one.may_be_member() && replica != nullptr && replica->term != 0 &&
                 replica->problem.empty();
        });
    out.sample({{"group", std::to_string(group)}}, std::max<std::int64_t>(view.replicas - sound, 0));
  }
  write_placed_groups(out, view);
  return out.text();
}

}  // namespace queen::ops
