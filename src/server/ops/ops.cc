#include "ops/ops.h"

#include <algorithm>
#include <cmath>

#include "api/errors.h"
#include "machine/model/effects.h"

namespace queen::ops {
namespace {

using wire::Omitted;

// Rounds down, so that 1.00 is reported only when replay is complete.
std::string two_decimals(double value) {
  const double kept = std::isfinite(value) ? std::clamp(value, 0.0, 1.0) : 0.0;
  return fmt::format("{:.2f}", std::floor(kept * 100) / 100);
}

// After a disk failure the node serves reads but rejects writes, and is reported as stopped.
replica::Role role_of(const broker::Health& health) {
  return health.stopped_cause.empty() ? health.role : replica::Role::stopped;
}

bool knows_leader(const broker::Health& health) {
  const replica::Role role = role_of(health);
  if (health.cluster) return role != replica::Role::stopped && health.cluster->leader.value != 0;
  return role == replica::Role::leader || role == replica::Role::follower;
}

bool is_healthy(const broker::Health& health) {
  return health.ready && role_of(health) != replica::Role::stopped;
}

struct GroupState {
  Omitted<std::size_t> group;  // this and `ready` only in the list of groups
  Omitted<bool> ready;
  std::string role;
  bool leader = false;
  std::uint64_t term = 0, applied = 0, commit = 0;
  std::int64_t lag = 0;  // milliseconds
  bool storage_ready = false;
  Omitted<std::uint64_t> node_id, leader_id;
  Omitted<std::int64_t> quorum_ack_ms;
  Omitted<bool> loading_snapshot;
  Omitted<std::string> problem, problem_text;
};
BOOST_DESCRIBE_STRUCT(GroupState, (),
                      (group, ready, role, leader, term, applied, commit, lag, storage_ready, node_id,
                       leader_id, quorum_ack_ms, loading_snapshot, problem, problem_text))

GroupState group_state(const broker::Health& health) {
  GroupState out;
  out.role = replica::name_of(role_of(health));
  out.leader = knows_leader(health);
  out.term = health.term;
  out.applied = health.applied;
  out.commit = health.commit;
  out.lag = role_of(health) == replica::Role::leader ? 0 : health.apply_lag_us / 1000;
  // A cluster node's storage works even while it is not ready for lack of a leader.
  out.storage_ready = health.cluster ? health.stopped_cause.empty() : health.ready;
  if (!health.cluster) return out;
  const replica::ClusterStatus& cluster = *health.cluster;
  out.node_id = cluster.self.value;
  if (cluster.leader.value != 0) out.leader_id = cluster.leader.value;
  if (cluster.quorum_age_us) out.quorum_ack_ms = *cluster.quorum_age_us / 1000;
  if (cluster.loading_snapshot) out.loading_snapshot = true;
  if (cluster.problem == replica::Problem::none) return out;
  out.problem.emplace(replica::name_of(cluster.problem));
  out.problem_text = cluster.problem_text;
  return out;
}

// What the `raft` objects of all three endpoints share. The inherited fields describe group 0.
struct RaftState : GroupState {
  Omitted<std::vector<GroupState>> groups{};
};
BOOST_DESCRIBE_STRUCT(RaftState, (GroupState), (groups))

RaftState raft_state(const GroupHealth& groups) {
  const auto leads = [](const broker::Health& health) { return role_of(health) == replica::Role::leader; };
  RaftState out{group_state(groups.front())};
  if (!leads(groups.front()) && std::ranges::any_of(groups, leads)) out.role += "+leader";
  if (!groups.front().group) return out;
  out.groups.emplace();
  for (const ReplicaHealth& health : groups) {
    GroupState& state = out.groups->emplace_back(group_state(health));
    state.group = *health.group;
    state.ready = is_healthy(health);
  }
  return out;
}

struct UnappliedEntry {
  Omitted<std::size_t> group;  // if there are several
  std::uint64_t index, term;
  Omitted<std::string> digest{}, class_{}, error{};  // of a failure
};
BOOST_DESCRIBE_STRUCT(UnappliedEntry, (), (group, index, term, digest, class_, error))

struct ApplyState {
  std::optional<UnappliedEntry> failure;
  std::vector<UnappliedEntry> skipped;
};
BOOST_DESCRIBE_STRUCT(ApplyState, (), (failure, skipped))

ApplyState apply_state(const GroupHealth& groups) {
  ApplyState out;
  for (const ReplicaHealth& health : groups) {
    const auto group = health.group;
    if (const auto& failed = health.apply_failure; failed && !out.failure)
      out.failure = {group, failed->index, failed->term, failed->digest, failed->error_class, failed->error};
    for (const auto& entry : health.skipped) out.skipped.push_back({group, entry.index, entry.term});
  }
  return out;
}

struct RaftHealth : RaftState {
  std::uint64_t cluster_version, kinds;
  ApplyState apply;
};
BOOST_DESCRIBE_STRUCT(RaftHealth, (RaftState), (cluster_version, kinds, apply))

struct Damage {
  wire::Digits log;  // JSON parsers lose precision on 64-bit numbers
  std::string_view file;
  std::uint64_t position;
  std::string_view what;
};
BOOST_DESCRIBE_STRUCT(Damage, (), (log, file, position, what))

struct StorageHealth {
  std::vector<Damage> damaged;
};
BOOST_DESCRIBE_STRUCT(StorageHealth, (), (damaged))

struct Warning {
  std::string_view code, text;
};
BOOST_DESCRIBE_STRUCT(Warning, (), (code, text))

struct NodeHealth {
  std::string_view status, engine, version;
  RaftHealth raft;
  Omitted<std::string> cause{};
  std::int64_t clock_lead_ms = 0;
  StorageHealth storage{};
  std::vector<Warning> warnings{};
};
BOOST_DESCRIBE_STRUCT(NodeHealth, (),
                      (status, engine, version, raft, cause, clock_lead_ms, storage, warnings))

struct Hold {
  std::string_view tenant, queue, sink;
  std::uint64_t bytes;
  Omitted<std::uint64_t> removed_messages{};
};
BOOST_DESCRIBE_STRUCT(Hold, (), (tenant, queue, sink, bytes, removed_messages))

struct NodeStatus {
  std::string_view status = "ok", engine = "raft";
  Omitted<RaftState> raft;
  Omitted<std::vector<Hold>> retention_holds;
  Omitted<JsonValue> s3;
};
BOOST_DESCRIBE_STRUCT(NodeStatus, (), (status, engine, raft, retention_holds, s3))

struct NodeMetrics {
  std::int64_t uptime = 0;  // seconds
  std::vector<std::pair<std::string_view, std::uint64_t>> requests, messages, memory, cpu;
  std::string_view engine = "raft";
  RaftState raft;
};
BOOST_DESCRIBE_STRUCT(NodeMetrics, (), (uptime, requests, messages, memory, cpu, engine, raft))

// Combines the causes, warnings, damage, holds and clock leads of all groups.
broker::Health node_wide(const GroupHealth& groups) {
  broker::Health node;
  node.clock_lead_us = groups.front().clock_lead_us;
  for (const ReplicaHealth& health : groups) {
    const std::string prefix = health.group ? fmt::format("group {}: ", *health.group) : "";
    if (node.stopped_cause.empty() && !health.stopped_cause.empty())
      node.stopped_cause = prefix + health.stopped_cause;
    node.clock_lead_us = std::max(node.clock_lead_us, health.clock_lead_us);
    for (const auto& [code, text] : health.warnings) node.warnings.emplace_back(code, prefix + text);
    node.damaged.insert(node.damaged.end(), health.damaged.begin(), health.damaged.end());
    node.retention_holds.insert(node.retention_holds.end(), health.retention_holds.begin(),
                                health.retention_holds.end());
  }
  return node;
}

GroupHealth health_of(const broker::Replicas& replicas, const placement::Agent* agent) {
  GroupHealth groups;
  const auto brokers = replicas.all();
  for (std::size_t group = 0; group < brokers.size(); ++group) {
    if (!brokers[group]) continue;
    ReplicaHealth& health = groups.emplace_back(brokers[group]->admin().health());
    if (brokers.size() > 1) health.group = group;
    health.decides_readiness = agent == nullptr || group == placement::kDirectoryGroup;
  }
  if (agent != nullptr && !agent->has_started() && std::exchange(groups.front().ready, false)) {
    groups.front().cluster->problem = replica::Problem::behind;
    groups.front().cluster->problem_text =
        "the replicas of this node have not caught up since its start: see /api/v1/system/raft/placement";
  }
  return groups;
}

}  // namespace

http::Response health_response(const GroupHealth& groups, std::string_view version,
                               const Warnings& of_process) {
  broker::Health health = node_wide(groups);
  health.warnings.insert(health.warnings.end(), of_process.begin(), of_process.end());
  const auto& cluster = groups.front().cluster;
  const bool healthy = std::ranges::all_of(
      groups, [](const ReplicaHealth& one) { return is_healthy(one) || !one.decides_readiness; });
  const auto cluster_version = cluster ? cluster->membership.data_version : machine::kDataVersion;
  const RaftHealth raft{raft_state(groups), cluster_version, machine::kDataVersion, apply_state(groups)};
  NodeHealth out{healthy ? "healthy" : "settling", "raft", version, raft};
  if (!health.stopped_cause.empty()) out.cause = health.stopped_cause;
  out.clock_lead_ms = health.clock_lead_us / 1000;
  for (const auto& file : health.damaged)
    out.storage.damaged.push_back({file.log.value, file.path, file.position, file.what});
  for (const auto& [code, text] : health.warnings) out.warnings.push_back({code, text});
  return healthy ? api::json_response(200, out) : api::with_retry_after(api::json_response(503, out), 1);
}

http::Response status_response(std::string_view s3_status, const GroupHealth& groups) {
  const broker::Health health = node_wide(groups);
  NodeStatus out;
  if (groups.front().cluster) out.raft = raft_state(groups);
  if (!health.retention_holds.empty()) out.retention_holds.emplace();
  for (const auto& hold : health.retention_holds) {
    out.retention_holds->push_back({hold.tenant, hold.queue, hold.sink, hold.bytes});
    if (hold.removed_messages > 0) out.retention_holds->back().removed_messages = hold.removed_messages;
  }
  if (!s3_status.empty()) out.s3 = wire::raw(s3_status);
  return api::json_response(200, out);
}

http::Response metrics_response(const std::vector<const broker::Metrics*>& metrics,
                                const GroupHealth& groups) {
  using broker::Op;
  broker::OpCounts total;
  for (const broker::Metrics* of_group : metrics) total += of_group->totals();
  NodeMetrics out;
  out.uptime = metrics.front()->uptime_us() / 1'000'000;
  out.requests = {{"total", total[Op::push_requests] + total[Op::pop_requests] + total[Op::ack_requests]},
                  {"rate", 0}};
  out.messages = {{"total", total[Op::push_messages] + total[Op::pop_messages] + total.acks()}, {"rate", 0}};
  const auto rss = metrics.front()->process().rss_bytes;
  out.memory = {{"rss", rss}, {"heapTotal", 0}, {"heapUsed", 0}, {"external", 0}, {"arrayBuffers", 0}};
  out.cpu = {{"user", 0}, {"system", 0}};
  out.raft = raft_state(groups);
  return api::json_response(200, out);
}

http::Response starting_response(double progress) {
  const std::string body = R"({"status":"starting","progress":)" + two_decimals(progress) + "}";
  return api::with_retry_after(api::text_response(503, body), 1);
}

void add_routes(auth::RouteTable& routes, const broker::Replicas& replicas, std::string version,
                Extensions extensions) {
  // Probes may use HEAD. API routes do not accept it, because it must never consume messages.
  const auto add = [&routes](std::string_view path, auth::Access access, const http::Handler& handler) {
    const auto permission = auth::Permission(access, auth::Scope::node, auth::Operation::read).unproxied();
    for (const http::Method method : {http::Method::get, http::Method::head})
      routes.add({method, path, permission}, handler);
  };
  const auto health = std::bind_front(health_of, std::cref(replicas), extensions.placement);
  add("/health", auth::Access::open,
      [health, version = std::move(version), more = extensions.warnings](const http::Request&,
                                                                         http::Responder responder) {
        Warnings warnings;
        if (more) more(warnings);
        responder.send(health_response(health(), version, warnings));
      });
  add("/status", auth::Access::read_only,
      [health, s3_status = std::move(extensions.s3_status)](const http::Request&, http::Responder responder) {
        responder.send(status_response(s3_status ? s3_status() : std::string(), health()));
      });
  // By default JWT_SKIP_PATHS makes this public, so like /health it must not name a tenant, queue or group.
  add("/metrics", auth::Access::read_only,
      [&replicas, health](const http::Request&, http::Responder responder) {
        std::vector<const broker::Metrics*> metrics;
        const auto brokers = replicas.all();
        for (const auto& broker : brokers)
          if (broker) metrics.push_back(&broker->admin().metrics());
        responder.send(metrics_response(metrics, health()));
      });
  add("/metrics/prometheus", auth::Access::read_only,
      [&replicas, metrics = std::move(extensions.metrics), more = extensions.warnings](
          const http::Request&, http::Responder responder) {
        Warnings warnings;
        if (more) more(warnings);
        replicas.find(0)->admin().post(
            [&replicas, metrics, warnings = std::move(warnings), responder = std::move(responder)]() mutable {
              responder.send(prometheus_response(replicas, warnings, metrics ? metrics() : std::string()));
            });
      });
}

std::shared_ptr<http::Routes> starting_routes(std::function<double()> progress) {
  auto routes = std::make_shared<http::Routes>();
  routes->fallback([progress = std::move(progress)](const http::Request&, http::Responder responder) {
    responder.send(starting_response(progress()));
  });
  return routes;
}

}  // namespace queen::ops
