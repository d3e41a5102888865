// The routes under /api/v1/raft. They need no leader.
#include <algorithm>

#include "api/cluster/cluster.h"
#include "api/cluster/gather.h"
#include "api/common/names.h"
#include "broker/cluster_service.h"
#include "json/reader.h"

namespace queen::api {
namespace {

using replica::ClusterStatus;
using replica::Member;

std::string_view member_role(const Member* member) {
  return member != nullptr && member->voter ? "voter" : "learner";
}

std::string_view node_state(replica::Role role) {
  return role == replica::Role::stopped ? "shutdown" : replica::name_of(role);
}

void write_cluster(JsonWriter& out, const Context& context, const ClusterStatus& status) {
  out.name("engine").text("raft").name("clusterId");
  if (!context.settings.cell_id.empty())
    out.text(context.settings.cell_id);
  else if (status.membership.cluster_id != 0)
    out.text(fmt::format("{:016x}", status.membership.cluster_id));
  else
    out.null();
  write_node_id(out.name("leaderId"), status.leader);
  out.name("term").number(status.term).name("self").number(status.self.value);
  write_voters(out.name("voters"), status.membership);
}

void write_identity(JsonWriter& out, NodeId id, const Member* member) {
  out.name("nodeId").number(id.value).name("role").text(member_role(member));
  out.name("raftAddr").text(member != nullptr ? member->raft_address : "");
  out.name("httpAddr").text(member != nullptr ? member->http_address : "");
}

void write_progress(JsonWriter& out, const MemberView& view) {
  out.name("matchIndex").number_or_null(view.matched);
  out.name("heartbeatAgeMs").number_or_null(view.last_ack_ms).name("lagEntries").number_or_null(view.lag);
}

void write_replication(JsonWriter& out, const ClusterStatus& status) {
  if (status.role != replica::Role::leader) return void(out.null());
  out.open('[');
  for (const Member& member : status.membership.members) {
    write_progress(out.open('{').name("nodeId").number(member.id.value), member_view(status, member.id));
    out.close('}');
  }
  out.close(']');
}

void write_storage(JsonWriter& out, const broker::Metrics& metrics) {
  const broker::NodeGauges now = metrics.gauges();
  out.name("lastLogIndex").number(now.log_index).name("committedIndex").number(now.committed);
  out.name("appliedIndex").number(now.applied).name("durableIndex").number(now.durable);
  out.name("inflight").number(now.inflight);
  out.name("log")
      .open('{')
      .name("files")
      .number(now.log_files)
      .name("bytes")
      .number(now.log_bytes)
      .close('}');
  out.name("store").open('{').name("mapUsedPct").number(now.map_used_pct).close('}');
  out.name("disk").open('{').name("usedPct").decimal(now.disk_used_pct);
  out.name("highPct").decimal(now.disk_high_pct).name("freeBytes").number(now.disk_free_bytes);
  out.name("full").boolean(now.storage_full).close('}');
}

void write_node_warnings(JsonWriter& out, const broker::Health& health) {
  out.name("warnings").open('[');
  for (const auto& [code, text] : health.warnings)
    out.open('{').name("code").text(code).name("text").text(text).close('}');
  out.close(']').name("damagedFiles").number(health.damaged.size());
}

std::string render_node_status(Context& context) {
  const ClusterStatus status = cluster_status(context);
  const broker::Metrics& metrics = context.broker.admin().metrics();
  const broker::Health health = context.broker.admin().health();
  const std::string& stopped_cause = health.stopped_cause;
  std::string text;
  JsonWriter out(text);
  write_cluster(out.open('{'), context, status);
  write_identity(out, status.self, status.membership.find(status.self));
  out.name("hostname").text(context.settings.node_name);
  out.name("state").text(node_state(stopped_cause.empty() ? status.role : replica::Role::stopped));
  out.name("local").boolean(true).name("reachable").boolean(true);
  write_storage(out, metrics);
  write_node_warnings(out, health);
  out.name("proposals").number(status.counters.proposals);
  out.name("host").open('{').name("rssBytes").number(metrics.process().rss_bytes).close('}');
  out.name("version").text(context.settings.version);
  out.name("uptimeSeconds").number(metrics.uptime_us() / 1'000'000);
  write_replication(out.name("replication"), status);
  const std::string& error = stopped_cause.empty() ? status.problem_text : stopped_cause;
  out.name("error").text_or_null(error.empty() ? std::nullopt : std::optional(error));
  out.name("singleNode").boolean(status.membership.members.size() == 1).close('}');
  return text;
}

void write_member_status(JsonWriter& out, const ClusterStatus& status, const Member& member,
                         const broker::RequestResult<Bytes>& result) {
  const auto value = result ? body_value(*result) : tl::unexpected(result.error());
  const auto fields = value ? JsonFields::of(*value) : std::nullopt;
  out.open('{').name("local").boolean(member.id == status.self);
  if (fields) {
    for (const std::string_view name : fields->names())
      if (name != "local") out.key(name).raw(fields->find(name)->text);
  } else {
    write_identity(out, member.id, &member);
    out.name("state").text("unreachable").name("reachable").boolean(false).name("hostname").null();
    out.name("error").text(result ? "the node's response is not a JSON object" : result.error().error);
  }
  if (!status.progress.empty()) write_progress(out, member_view(status, member.id));
  out.close('}');
}

std::string_view liveness_state(const ClusterStatus& status, const Member& member) {
  if (member.id == status.self) return node_state(status.role);
  if (member.id == status.leader) return "leader";
  if (!member_view(status, member.id).live) return "unreachable";
  return member.voter ? "follower" : "learner";
}

}  // namespace

ClusterStatus cluster_status(Context& context) {
  if (broker::ClusterService* cluster = context.broker.cluster()) return cluster->replication().status();
  const broker::Health health = context.broker.admin().health();
  const ApiSettings& settings = context.settings;
  ClusterStatus out;
  out.self = out.leader = settings.node_id;
  out.role = health.role;
  out.term = health.term;
  out.last = out.leader_last = out.committed = out.leader_committed = EntryIndex{health.commit};
  out.membership.members = {{out.self, true, "", fmt::format("{}:{}", settings.node_name, settings.port), 0}};
  out.progress = {{out.self, out.last, 0, true, false}};
  return out;
}

ClusterStatus status_with_self(Context& context) {
  ClusterStatus status = cluster_status(context);
  if (status.membership.members.empty()) status.membership.members.push_back({status.self, false, "", "", 0});
  return status;
}

MemberView member_view(const ClusterStatus& status, NodeId id) {
  const auto progress = std::ranges::find(status.progress, id, &replica::MemberProgress::id);
  if (progress == status.progress.end()) return {};
  MemberView out;
  out.matched = progress->matched.value;
  out.lag = replica::entries_behind(status, *progress);
  if (progress->last_ack_us) out.last_ack_ms = (*progress->last_ack_us + status.view_age_us) / 1000;
  out.live = progress->live;
  out.other_directory = progress->other_directory;
  return out;
}

void write_node_id(JsonWriter& out, NodeId id) {
  out.number_or_null(id.value == 0 ? std::nullopt : std::optional(id.value));
}

void write_voters(JsonWriter& out, const replica::Membership& membership) {
  out.open('[');
  for (const Member& member : membership.members)
    if (member.voter) out.number(member.id.value);
  out.close(']');
}

void serve_node_status(const SharedContext& context) {
  broker::ClusterService* cluster = context->broker.cluster();
  if (cluster == nullptr) return;
  cluster->serve(broker::PeerService::node_status,
                 [weak = std::weak_ptr(context)](NodeId, BytesView, UniqueFunction<void(Bytes)> respond) {
                   const auto held = weak.lock();
                   respond(held ? render_node_status(*held) : Bytes());
                 });
}

void handle_raft_status(const SharedContext& context, Inbound inbound) {
  inbound.reply->send(json_response(200, render_node_status(*context)));
}

void handle_raft_members(const SharedContext& context, Inbound inbound) {
  const ClusterStatus status = status_with_self(*context);
  gather(*context, status, {broker::PeerService::node_status, "", render_node_status(*context)},
         [context, status, reply = std::move(inbound.reply)](const PeerResults& results) {
           std::string text;
           JsonWriter out(text);
           write_cluster(out.open('{'), *context, status);
           out.name("members").open('[');
           for (std::size_t i = 0; i < results.size(); ++i)
             write_member_status(out, status, status.membership.members[i], results[i]);
           out.close(']').close('}');
           reply->send(json_response(200, std::move(text)));
         });
}

void handle_raft_liveness(const SharedContext& context, Inbound inbound) {
  const ClusterStatus status = cluster_status(*context);
  const bool has_view = !status.progress.empty();
  std::string text;
  JsonWriter out(text);
  out.open('{').name("engine").text("raft").name("nodeId").number(status.self.value);
  write_node_id(out.name("leaderId"), status.leader);
  out.name("term").number(status.term);
  out.name("viewAgeMs").number_or_null(has_view ? std::optional(status.view_age_us / 1000) : std::nullopt);
  write_node_id(out.name("viewLeaderId"), has_view ? status.leader : NodeId{});
  out.name("members").open('[');
  for (const Member& member : status.membership.members) {
    const MemberView view = member_view(status, member.id);
    out.open('{').name("nodeId").number(member.id.value).name("role").text(member_role(&member));
    out.name("state").text(liveness_state(status, member));
    out.name("http").text(member.http_address).name("raft").text(member.raft_address);
    out.name("lastAckMs").number_or_null(view.last_ack_ms).name("matchIndex").number_or_null(view.matched);
    out.name("local").boolean(member.id == status.self).close('}');
  }
  out.close(']').close('}');
  inbound.reply->send(json_response(200, std::move(text)));
}

}  // namespace queen::api
