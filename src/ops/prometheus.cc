#include "ops/prometheus.h"

#include <map>
#include <set>

#include "base/metrics_page.h"
#include "ops/state_metrics.h"

namespace queen::ops {
namespace {

using broker::Op;
using Type = MetricsPage::Type;

void write_counters(MetricsPage& out, const broker::OpCounts& total) {
  const auto counter = [&](std::string_view name, std::string_view help, std::uint64_t value) {
    out.family(name, Type::Counter, help);
    out.sample({}, value);
  };
  counter("queen_process_push_requests_total", "Push requests completed.", total[Op::push_requests]);
  counter("queen_process_pop_requests_total", "Pop requests completed.", total[Op::pop_requests]);
  counter("queen_process_ack_requests_total", "Ack requests completed.", total[Op::ack_requests]);
  counter("queen_process_transactions_total", "Transactions committed.", total[Op::transactions]);
  counter("queen_process_errors_total", "Pushes, pops, acks and transactions that the server failed.",
          total[Op::errors]);
  counter("queen_process_push_messages_total", "Messages stored.", total[Op::push_messages]);
  counter("queen_process_pop_messages_total", "Messages delivered.", total[Op::pop_messages]);
  counter("queen_process_ack_messages_total", "Messages acknowledged.", total.acks());
  counter("queen_timers_fired_total", "Timers that became messages.", total[Op::timers_fired]);
  counter("queen_timers_dlq_total", "Timers that became dead letters.", total[Op::timers_dead_lettered]);
  out.family("queen_stream_cycles_total", Type::Counter, "Cycles of stream queries.");
  out.sample({{"result", "committed"}}, total[Op::stream_cycles]);
  out.sample({{"result", "rejected"}}, total[Op::stream_cycles_rejected]);
}

void write_process(MetricsPage& out, const std::vector<broker::Broker*>& brokers) {
  const broker::Metrics& metrics = brokers.front()->admin().metrics();
  broker::OpCounts total;
  std::map<std::string, std::uint64_t> parked;
  for (broker::Broker* broker : brokers) {
    total += broker->admin().metrics().totals();
    for (const auto& pops : broker->admin().metrics().parked()) parked[pops.queue] += pops.count;
  }
  out.family("queen_uptime_seconds", Type::Gauge, "Seconds since the process began to serve.");
  out.sample({}, static_cast<std::uint64_t>(metrics.uptime_us() / 1'000'000));
  out.family("queen_process_resident_memory_bytes", Type::Gauge, "Resident memory of the process.");
  const broker::ProcessUsage process = metrics.process();
  out.sample({}, process.rss_bytes);
  out.family("queen_process_cpu_seconds_total", Type::Counter, "User and system CPU time of the process.");
  out.sample({}, static_cast<double>(process.cpu_user_us + process.cpu_system_us) / 1e6);
  write_counters(out, total);
  out.family("queen_parked_long_polls", Type::Gauge, "Waiting long polls across all tenants.");
  for (const auto& [queue, count] : parked) out.sample({{"queue", queue}}, count);
  const broker::LagSum loop = metrics.loop_lag();
  const double average =
      loop.count == 0 ? 0 : static_cast<double>(loop.sum_us) / static_cast<double>(loop.count) / 1000;
  out.family("queen_event_loop_lag_avg_milliseconds", Type::Gauge,
             "Average lateness of a 100 ms timer since startup.");
  out.sample({}, average);
}

void write_log(MetricsPage& out, const broker::NodeGauges& now, const broker::Health& health) {
  out.family("queen_raft_index", Type::Gauge, "Last log index at each stage.");
  out.sample({{"kind", "log"}}, now.log_index);
  out.sample({{"kind", "committed"}}, now.committed);
  out.sample({{"kind", "applied"}}, now.applied);
  out.sample({{"kind", "durable"}}, now.durable);
  if (health.cluster) out.sample({{"kind", "purged"}}, health.cluster->purged.value);
  out.family("queen_raft_inflight", Type::Gauge, "Entries proposed or committed and not applied.");
  out.sample({}, now.inflight);
  out.family("queen_raft_log_storage", Type::Gauge, "Number and total size of the log files.");
  out.sample({{"kind", "files"}}, now.log_files);
  out.sample({{"kind", "bytes"}}, now.log_bytes);
  out.family("queen_raft_storage_full", Type::Gauge, "1 while writes are rejected for lack of disk space.");
  out.sample({}, std::uint64_t{now.storage_full ? 1U : 0U});
  out.family("queen_consume_cold_claims_total", Type::Counter,
             "Claims whose first message had been evicted from the in-memory index.");
  out.sample({}, health.cold_claims);
  out.family("queen_clock_lead_milliseconds", Type::Gauge, "How far log time is ahead of the wall clock.");
  out.sample({}, static_cast<double>(health.clock_lead_us) / 1000);
}

void write_memory(MetricsPage& out, const broker::NodeGauges& now) {
  out.family("queen_memory_pressure", Type::Gauge, "1 while writes are rejected for lack of memory.");
  out.sample({}, std::uint64_t{now.memory_pressure ? 1U : 0U});
  out.family("queen_write_stall_seconds", Type::Gauge,
             "How long writes have been waiting for a checkpoint to free memory.");
  out.sample({}, static_cast<double>(now.stall_us) / 1e6);
  out.family("queen_memory_bytes", Type::Gauge, "Anonymous memory of the process, and its limit.");
  out.sample({{"kind", "used"}}, now.memory_used_bytes);
  out.sample({{"kind", "limit"}}, now.memory_limit_bytes);
  out.family("queen_dedup_memory_bytes", Type::Gauge, "Memory of the append rows and of the id filter.");
  out.sample({{"kind", "rows"}}, now.dedup_row_bytes);
  out.sample({{"kind", "filter"}}, now.dedup_filter_bytes);
  out.family("queen_dedup_indexed_ids", Type::Gauge, "Transaction ids in the index on disk.");
  out.sample({}, now.dedup_indexed_ids);
  out.family("queen_dedup_lookups_total", Type::Counter, "Transaction ids that were looked up on disk.");
  out.sample({}, now.dedup_lookups);
}

void write_storage(MetricsPage& out, const broker::NodeGauges& now, const broker::Health& health) {
  const auto single = [&out](std::string_view name, Type type, std::string_view help, auto value) {
    out.family(name, type, help);
    out.sample({}, value);
  };
  single("queen_disk_used_ratio", Type::Gauge, "Used share of the data volume.", now.disk_used_pct / 100);
  single("queen_disk_high_watermark_ratio", Type::Gauge, "Used share at which writes are rejected.",
         now.disk_high_pct / 100);
  single("queen_log_syncs_total", Type::Counter, "Group commits synced to disk.", now.syncs);
  single("queen_log_sync_seconds_total", Type::Counter, "Time spent in those syncs.",
         static_cast<double>(now.sync_us) / 1e6);
  single("queen_log_damaged_files", Type::Gauge, "Log files with corrupt records.", health.damaged.size());
  single("queen_writes_stopped", Type::Gauge, "1 after a failure has stopped writes until a restart.",
         !health.stopped_cause.empty());
  if (now.sample_age_us) {
    single("queen_state_sample_age_seconds", Type::Gauge,
           "Time since the start of the scan that the metrics of queues and groups come from.",
           static_cast<double>(*now.sample_age_us) / 1e6);
  }
}

void write_warnings(MetricsPage& out, const Warnings& warnings) {
  std::set<std::string> codes;
  for (const auto& [code, text] : warnings) codes.insert(code);
  out.family("queen_health_warning", Type::Gauge, "1 for each warning of /health.");
  for (const std::string& code : codes) out.sample({{"code", code}}, 1);
}

void write_consensus(MetricsPage& out, const replica::ClusterStatus& cluster, std::int64_t apply_lag_us) {
  const auto single = [&out](std::string_view name, Type type, std::string_view help, auto value) {
    out.family(name, type, help);
    out.sample({}, value);
  };
  single("queen_raft_term", Type::Gauge, "The current term.", cluster.term);
  single("queen_raft_is_leader", Type::Gauge, "1 on the leader.", cluster.role == replica::Role::leader);
  single("queen_raft_has_leader", Type::Gauge, "1 while this node knows a leader.",
         cluster.leader.value != 0);
  single("queen_raft_apply_lag_seconds", Type::Gauge,
         "Time since this node had last applied every committed entry.",
         static_cast<double>(apply_lag_us) / 1e6);
  if (cluster.quorum_age_us) {
    single("queen_raft_quorum_age_seconds", Type::Gauge, "Time since a leader last heard from a majority.",
           static_cast<double>(*cluster.quorum_age_us) / 1e6);
  }
  single("queen_raft_log_cache_bytes", Type::Gauge, "Memory used by cached log entries.",
         cluster.cache_bytes);
  const auto& counters = cluster.counters;
  single("queen_raft_proposals_total", Type::Counter, "Entries proposed by this node.", counters.proposals);
  single("queen_raft_leader_changes_total", Type::Counter, "Leader changes seen by this node.",
         counters.leader_changes);
  single("queen_raft_messages_dropped_total", Type::Counter,
         "Messages to other nodes that could not be sent.", counters.messages_dropped);
  single("queen_raft_snapshots_offered_total", Type::Counter, "Snapshots offered to other nodes.",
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
  const broker::NodeGauges now = broker.admin().metrics().gauges();
  write_log(log, now, health);
  write_memory(log, now);
  write_storage(log, now, health);
  if (health.cluster) {
    write_consensus(log, *health.cluster, health.apply_lag_us);
    write_members(log, *health.cluster);
  }
  out.merge(std::move(log), labels);
  write_queues(queues, broker, health);
  out.merge(std::move(queues));
}

}  // namespace

http::Response prometheus_response(const std::vector<broker::Broker*>& brokers, const Warnings& of_process,
                                   std::string_view more) {
  MetricsPage out;
  write_process(out, brokers);
  Warnings warnings = of_process;
  for (std::size_t group = 0; group < brokers.size(); ++group) {
    MetricsPage::Labels labels;
    if (brokers.size() > 1) labels.push_back({"group", std::to_string(group)});
    const broker::Health health = brokers[group]->admin().health();
    write_group(out, *brokers[group], health, labels);
    warnings.insert(warnings.end(), health.warnings.begin(), health.warnings.end());
  }
  write_warnings(out, warnings);
  write_state(out, brokers);
  out.drop_empty_families();
  http::Response response;
  response.content_type = "text/plain; version=0.0.4";
  response.body = out.text();
  response.body += more;
  return response;
}

}  // namespace queen::ops
