#include "ops/ops.h"

#include <algorithm>
#include <cmath>

#include "json/writer.h"
#include "machine/model/effects.h"
#include "ops/prometheus.h"

namespace queen::ops {
namespace {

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

void write_cluster_fields(JsonWriter& out, const replica::ClusterStatus& cluster) {
  out.name("nodeId").number(cluster.self.value);
  if (cluster.leader.value != 0) out.name("leaderId").number(cluster.leader.value);
  if (cluster.quorum_age_us) out.name("quorumAckMs").number(*cluster.quorum_age_us / 1000);
  if (cluster.loading_snapshot) out.name("loadingSnapshot").boolean(true);
  if (cluster.problem == replica::Problem::none) return;
  out.name("problem").text(replica::name_of(cluster.problem)).name("problemText").text(cluster.problem_text);
}

bool is_healthy(const broker::Health& health) {
  return health.ready && role_of(health) != replica::Role::stopped;
}

void write_group_fields(JsonWriter& out, const broker::Health& health, std::string_view role_suffix = "") {
  const replica::Role role = role_of(health);
  out.name("role").text(std::string(replica::name_of(role)).append(role_suffix));
  out.name("leader").boolean(knows_leader(health));
  out.name("term").number(health.term).name("applied").number(health.applied);
  out.name("commit").number(health.commit);
  out.name("lag").number(role == replica::Role::leader ? 0 : health.apply_lag_us / 1000);
  // A cluster node's storage works even while it is not ready for lack of a leader.
  out.name("storageReady").boolean(health.cluster ? health.stopped_cause.empty() : health.ready);
  if (health.cluster) write_cluster_fields(out, *health.cluster);
}

// Writes the fields that the `raft` objects of all three endpoints share. The plain ones describe group 0.
void write_raft_fields(JsonWriter& out, const GroupHealth& groups) {
  const auto leads = [](const broker::Health& health) { return role_of(health) == replica::Role::leader; };
  const bool leads_only_others = !leads(groups.front()) && std::ranges::any_of(groups, leads);
  write_group_fields(out, groups.front(), leads_only_others ? "+leader" : "");
  if (groups.size() == 1) return;
  out.name("groups").open('[');
  for (std::size_t group = 0; group < groups.size(); ++group) {
    out.open('{').name("group").number(group).name("ready").boolean(is_healthy(groups[group]));
    write_group_fields(out, groups[group]);
    out.close('}');
  }
  out.close(']');
}

// Opens the object that describes an entry.
void open_entry(JsonWriter& out, const GroupHealth& groups, const broker::Health& of) {
  out.open('{');
  if (groups.size() > 1) out.name("group").number(&of - groups.data());
}

void write_failure(JsonWriter& out, const GroupHealth& groups) {
  const auto failed =
      std::ranges::find_if(groups, [](const auto& health) { return health.apply_failure.has_value(); });
  if (failed == groups.end()) return void(out.null());
  const auto& failure = *failed->apply_failure;
  open_entry(out, groups, *failed);
  out.name("index").number(failure.index).name("term").number(failure.term);
  out.name("digest").text(failure.digest).name("class").text(failure.error_class);
  out.name("error").text(failure.error).close('}');
}

void write_apply(JsonWriter& out, const GroupHealth& groups) {
  write_failure(out.name("apply").open('{').name("failure"), groups);
  out.name("skipped").open('[');
  for (const broker::Health& health : groups) {
    for (const auto& entry : health.skipped) {
      open_entry(out, groups, health);
      out.name("index").number(entry.index).name("term").number(entry.term).close('}');
    }
  }
  out.close(']').close('}');
}

// Combines the causes, warnings, damage, holds and clock leads of all groups.
broker::Health node_wide(const GroupHealth& groups) {
  broker::Health node;
  node.clock_lead_us = groups.front().clock_lead_us;
  for (std::size_t group = 0; group < groups.size(); ++group) {
    const broker::Health& health = groups[group];
    const std::string prefix = groups.size() == 1 ? "" : fmt::format("group {}: ", group);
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

GroupHealth health_of(const std::vector<broker::Broker*>& brokers) {
  GroupHealth groups;
  for (broker::Broker* broker : brokers) groups.push_back(broker->admin().health());
  return groups;
}

}  // namespace

http::Response health_response(const GroupHealth& groups, std::string_view version,
                               const Warnings& of_process) {
  broker::Health health = node_wide(groups);
  health.warnings.insert(health.warnings.end(), of_process.begin(), of_process.end());
  const auto& cluster = groups.front().cluster;
  const bool stopped = !health.stopped_cause.empty();
  const bool healthy = std::ranges::all_of(groups, is_healthy);
  http::Response response;
  response.status = healthy ? 200 : 503;
  JsonWriter out(response.body);
  out.open('{').name("status").text(healthy ? "healthy" : "settling").name("engine").text("raft");
  write_raft_fields(out.name("version").text(version).name("raft").open('{'), groups);
  out.name("clusterVersion");
  out.number(cluster ? cluster->membership.data_version : broker::kClusterVersion);
  out.name("kinds").number(machine::kKindsVersion);
  write_apply(out, groups);
  out.close('}');
  if (stopped) out.name("cause").text(health.stopped_cause);
  out.name("clockLeadMs").number(health.clock_lead_us / 1000);
  out.name("storage").open('{').name("damaged").open('[');
  // Log ids are strings because JSON parsers lose precision on 64-bit numbers.
  for (const auto& file : health.damaged) {
    out.open('{').name("log").text(std::to_string(file.log.value)).name("file").text(file.path);
    out.name("position").number(file.position).name("what").text(file.what).close('}');
  }
  out.close(']').close('}').name("warnings").open('[');
  for (const auto& [code, text] : health.warnings)
    out.open('{').name("code").text(code).name("text").text(text).close('}');
  out.close(']').close('}');
  if (!healthy) response.headers.emplace_back("Retry-After", "1");
  return response;
}

http::Response status_response(std::string_view s3_status, const GroupHealth& groups) {
  const broker::Health health = node_wide(groups);
  http::Response response;
  JsonWriter out(response.body);
  out.open('{').name("status").text("ok").name("engine").text("raft");
  if (groups.front().cluster) {
    write_raft_fields(out.name("raft").open('{'), groups);
    out.close('}');
  }
  if (!health.retention_holds.empty()) {
    out.name("retentionHolds").open('[');
    for (const auto& hold : health.retention_holds) {
      out.open('{').name("tenant").text(hold.tenant).name("queue").text(hold.queue);
      out.name("sink").text(hold.sink).name("bytes").number(hold.bytes).close('}');
    }
    out.close(']');
  }
  if (!s3_status.empty()) out.name("s3").raw(s3_status);
  out.close('}');
  return response;
}

http::Response metrics_response(const std::vector<const broker::Metrics*>& metrics,
                                const GroupHealth& groups) {
  using broker::Op;
  broker::OpCounts total;
  for (const broker::Metrics* of_group : metrics) total += of_group->totals();
  http::Response response;
  JsonWriter out(response.body);
  out.open('{')
      .name("uptime")
      .number(metrics.front()->uptime_us() / 1'000'000)
      .name("requests")
      .open('{')
      .name("total");
  out.number(total[Op::push_requests] + total[Op::pop_requests] + total[Op::ack_requests]);
  out.name("rate").number(0).close('}').name("messages").open('{').name("total");
  out.number(total[Op::push_messages] + total[Op::pop_messages] + total.acks());
  out.name("rate").number(0).close('}').name("memory").open('{').name("rss").number(
      metrics.front()->process().rss_bytes);
  for (const std::string_view name : {"heapTotal", "heapUsed", "external", "arrayBuffers"})
    out.name(name).number(0);
  out.close('}').name("cpu").open('{').name("user").number(0).name("system").number(0).close('}');
  write_raft_fields(out.name("engine").text("raft").name("raft").open('{'), groups);
  out.close('}').close('}');
  return response;
}

http::Response starting_response(double progress) {
  http::Response response;
  response.status = 503;
  response.body = R"({"status":"starting","progress":)" + two_decimals(progress) + "}";
  response.headers.emplace_back("Retry-After", "1");
  return response;
}

void add_routes(http::Routes& routes, const std::vector<broker::Broker*>& brokers, std::string version,
                Extensions extensions) {
  // Probes may use HEAD. API routes do not accept it, because it must never consume messages.
  const auto add = [&routes](std::string_view path, const http::Handler& handler) {
    for (const http::Method method : {http::Method::get, http::Method::head})
      routes.add(method, path, handler);
  };
  add("/health", [brokers, version = std::move(version), more = extensions.warnings](
                     const http::Request&, http::Responder responder) {
    Warnings warnings;
    if (more) more(warnings);
    responder.send(health_response(health_of(brokers), version, warnings));
  });
  add("/status", [brokers, s3_status = std::move(extensions.s3_status)](const http::Request&,
                                                                        http::Responder responder) {
    responder.send(status_response(s3_status ? s3_status() : std::string(), health_of(brokers)));
  });
  add("/metrics", [brokers](const http::Request&, http::Responder responder) {
    std::vector<const broker::Metrics*> metrics;
    metrics.reserve(brokers.size());
    for (broker::Broker* broker : brokers) metrics.push_back(&broker->admin().metrics());
    responder.send(metrics_response(metrics, health_of(brokers)));
  });
  add("/metrics/prometheus", [brokers, metrics = std::move(extensions.metrics), more = extensions.warnings](
                                 const http::Request&, http::Responder responder) {
    Warnings warnings;
    if (more) more(warnings);
    brokers.front()->admin().post(
        [brokers, metrics, warnings = std::move(warnings), responder = std::move(responder)]() mutable {
          responder.send(prometheus_response(brokers, warnings, metrics ? metrics() : std::string()));
        });
  });
}

std::vector<auth::RouteAccess> route_levels() {
  std::vector<auth::RouteAccess> out;
  for (const http::Method method : {http::Method::get, http::Method::head}) {
    out.push_back({method, "/health", auth::Access::open});
    // The metrics name every tenant's queues. They are public only as long as JWT_SKIP_PATHS lists them.
    for (const std::string_view path : {"/status", "/metrics", "/metrics/prometheus"})
      out.push_back({method, path, auth::Access::read_only});
  }
  return out;
}

std::shared_ptr<http::Routes> starting_routes(std::function<double()> progress) {
  auto routes = std::make_shared<http::Routes>();
  routes->fallback([progress = std::move(progress)](const http::Request&, http::Responder responder) {
    responder.send(starting_response(progress()));
  });
  return routes;
}

}  // namespace queen::ops
