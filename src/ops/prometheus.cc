#include "ops/prometheus.h"

#include <map>

#include "base/metrics_page.h"

namespace queen::ops {
namespace {

using broker::Op;
using Type = MetricsPage::Type;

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
  out.sample({}, metrics.process().rss_bytes);
  const auto counter = [&](std::string_view name, std::string_view help, std::uint64_t value) {
    out.family(name, Type::Counter, help);
    out.sample({}, value);
  };
  counter("queen_process_push_requests_total", "Push requests completed.", total[Op::push_requests]);
  counter("queen_process_pop_requests_total", "Pop requests completed.", total[Op::pop_requests]);
  counter("queen_process_ack_requests_total", "Ack requests completed.", total[Op::ack_requests]);
  counter("queen_process_push_messages_total", "Messages stored.", total[Op::push_messages]);
  counter("queen_process_pop_messages_total", "Messages delivered.", total[Op::pop_messages]);
  counter("queen_process_ack_messages_total", "Messages acknowledged.", total.acks());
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

void write_consensus(MetricsPage& out, const replica::ClusterStatus& cluster, std::int64_t apply_lag_us) {
  const auto single = [&out](std::string_view name, Type type, std::string_view help, double value) {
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
  out.family("queen_dlq_depth_by_queue", Type::Gauge, "Dead letters of a queue.");
  for (const auto& depth : broker.admin().metrics().dead_letters())
    out.sample(tenant_labels(depth.tenant, {{"queue", depth.queue}}), depth.count);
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
void write_group(MetricsPage& out, broker::Broker& broker, const MetricsPage::Labels& labels) {
  const broker::Health health = broker.admin().health();
  MetricsPage log, queues;
  write_log(log, broker.admin().metrics().gauges(), health);
  if (health.cluster) {
    write_consensus(log, *health.cluster, health.apply_lag_us);
    write_members(log, *health.cluster);
  }
  out.merge(std::move(log), labels);
  write_queues(queues, broker, health);
  out.merge(std::move(queues));
}

}  // namespace

http::Response prometheus_response(const std::vector<broker::Broker*>& brokers, std::string_view more) {
  MetricsPage out;
  write_process(out, brokers);
  for (std::size_t group = 0; group < brokers.size(); ++group) {
    MetricsPage::Labels labels;
    if (brokers.size() > 1) labels.push_back({"group", std::to_string(group)});
    write_group(out, *brokers[group], labels);
  }
  out.drop_empty_families();
  http::Response response;
  response.content_type = "text/plain; version=0.0.4";
  response.body = out.text();
  response.body += more;
  return response;
}

}  // namespace queen::ops
