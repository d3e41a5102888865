// Shows where the Raft groups are, drains nodes and moves replicas (docs/operations/placement.md).
#include "api/routes/views.h"
#include "base/strings.h"
#include "placement/agent.h"
#include "placement/balancer.h"
#include "placement/move_watch.h"

namespace queen::api::placement_routes {
namespace {

using placement::NodeReport;
using placement::ReplicaReport;
using placement::ReplicaState;

struct PlacedNode {
  std::uint64_t id;
  std::string zone;
  bool standby, live, votes, draining, drained;
  std::uint64_t replicas = 0, leaders = 0, disk_bytes = 0, memory_bytes = 0;
  std::optional<std::uint64_t> replicas_max{}, disk_room_bytes{}, memory_room_bytes{};
  static constexpr std::array kFields{
      field("votes", "It is a voter of group 0."),
      field("drained", "It has no replica and no vote, so it can be stopped and removed."),
      field("replicas", "Those that are joining, active or leaving."),
      field("disk_bytes", "Of their logs."),
      field("memory_bytes", "Of their rows."),
      field("disk_room_bytes", "Below the high watermark. Null unless the node is live."),
      field("memory_room_bytes", "Likewise.")};
};
BOOST_DESCRIBE_STRUCT(PlacedNode, (),
                      (id, zone, standby, live, votes, draining, drained, replicas, leaders, disk_bytes,
                       memory_bytes, replicas_max, disk_room_bytes, memory_room_bytes))
struct PlacedReplica {
  std::uint64_t node;
  bool voter;
  ReplicaState state;
  bool serving, ready;
  std::uint64_t disk_bytes;
  std::optional<std::string> problem;
};
BOOST_DESCRIBE_STRUCT(PlacedReplica, (), (node, voter, state, serving, ready, disk_bytes, problem))
struct PlacedGroup {
  std::uint64_t group;
  std::optional<std::uint64_t> leader, preferred_leader;
  std::optional<std::string> blocked;
  bool pinned;
  std::vector<PlacedReplica> replicas{};
  static constexpr std::array kFields{
      field("blocked", "Why it cannot get a replica that it needs, or why its move makes no progress."),
      field("pinned", "It was moved by hand, so none of its replicas is moved for balance.")};
};
BOOST_DESCRIBE_STRUCT(PlacedGroup, (), (group, leader, preferred_leader, blocked, pinned, replicas))
struct Placement {
  std::uint64_t replicas, revision;
  bool settled;
  std::vector<PlacedNode> nodes{};
  std::vector<PlacedGroup> groups{};
  Omitted<std::uint64_t> tenant_group{};
  static constexpr std::array kFields{
      field("replicas", "The voters that each group should have."),
      field("settled", "Every replica is active, and no move can start. A group may still be blocked."),
      field("groups", "From 1 on. Every node has group 0.")};
};
BOOST_DESCRIBE_STRUCT(Placement, (), (replicas, revision, settled, nodes, groups, tenant_group))

PlacedNode describe_node(const placement::View& view, const placement::NodeEntry& node) {
  const NodeReport* report = view.report(node.id);
  PlacedNode out{.id = node.id.value,
                 .zone = node.zone,
                 .standby = node.standby,
                 .live = report != nullptr,
                 .votes = view.votes(node.id),
                 .draining = node.draining,
                 .drained = placement::is_drained(view, node)};
  for (const placement::GroupEntry& group : view.map.groups)
    if (const placement::Replica* replica = group.on(node.id); replica != nullptr && replica->may_be_member())
      ++out.replicas;

  if (report == nullptr) return out;
  for (const ReplicaReport& replica : report->replicas) {
    if (view.leader(replica.group) == node.id) ++out.leaders;
    out.disk_bytes += replica.disk_bytes;
    out.memory_bytes += replica.memory_bytes;
  }
  out.replicas_max = report->replicas_max;
  out.disk_room_bytes = report->disk_room_bytes;
  out.memory_room_bytes = report->memory_room_bytes;
  return out;
}

PlacedGroup describe_group(const placement::View& view, std::size_t number, const std::string& blocked) {
  const auto unless_0 = [](NodeId id) { return only_if(id.value != 0, id.value); };
  const placement::GroupEntry& group = view.map.groups[number];
  PlacedGroup out{.group = number,
                  .leader = unless_0(view.leader(number)),
                  .preferred_leader = unless_0(group.preferred_leader),
                  .blocked = only_if(!blocked.empty(), blocked),
                  .pinned = view.map.is_pinned(number)};

  for (const placement::Replica& replica : group.replicas) {
    const ReplicaReport* reported = view.replica(number, replica.node);
    ReplicaReport now = reported != nullptr ? *reported : ReplicaReport();
    if (now.problem.empty() && replica.state == ReplicaState::joining)
      now.problem = placement::stall_of_move(view, number, replica.node);
    out.replicas.push_back({.node = replica.node.value,
                            .voter = replica.voter,
                            .state = replica.state,
                            .serving = now.serving,
                            .ready = now.ready,
                            .disk_bytes = now.disk_bytes,
                            .problem = only_if(!now.problem.empty(), now.problem)});
  }
  std::ranges::sort(out.replicas, {}, &PlacedReplica::node);
  return out;
}

Placement describe_placement(const placement::View& view) {
  const placement::Plan next = placement::plan(view);
  Placement out{view.replicas, view.map.revision, next.map == view.map};
  for (const NodeId member : view.members) out.settled &= view.map.node(member) != nullptr;
  for (const placement::NodeEntry& node : view.map.nodes) out.nodes.push_back(describe_node(view, node));
  for (std::size_t group = 1; group < view.map.groups.size(); ++group) {
    out.groups.push_back(describe_group(view, group, next.blocked[group]));
    out.settled &= view.map.groups[group].cluster_id != 0;
    for (const PlacedReplica& replica : out.groups.back().replicas)
      out.settled &= replica.state == ReplicaState::active;
  }
  return out;
}

RequestResult<placement::Agent*> agent_for(const Request& request) {
  if (request.tenant != kDefaultTenant)
    return RequestError{ErrorCode::forbidden, "only the default tenant may use the placement routes"};
  if (request.settings().placement != nullptr) return request.settings().placement;
  return RequestError{ErrorCode::conflict,
                      "placement is off: every node holds all data, because QUEEN_RAFT_REPLICAS is not set"};
}

struct PlacementQuery {
  std::optional<std::string> tenant;
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{field("tenant", "A UUID. Its group is returned as `tenantGroup`.")};
};
BOOST_DESCRIBE_STRUCT(PlacementQuery, (), (tenant))

Reply<Placement> get_placement(Request& request, Query<PlacementQuery> in) {
  const auto agent = agent_for(request);
  if (!agent) return agent.error();
  const auto tenant = Uuid::parse(in.tenant.value_or(""));
  if (in.tenant && !tenant) return bad_request("tenant must be a UUID");
  Placement out = describe_placement(*(*agent)->view());
  if (tenant) out.tenant_group.emplace(request.group_of(tenant->str()));
  return out;
}

Task<Reply<Placement>> set_draining(Request& request) {
  const auto agent = agent_for(request);
  if (!agent) co_return agent.error();
  if (auto error = check_unread_body(request)) co_return *error;
  const NodeId id{to_number<std::uint64_t>(request.param("id")).value_or(0)};
  if (id.value == 0) co_return bad_request("the node id must be an integer from 1");
  const auto done = co_await (*agent)->set_draining(id, request.route.method == Method::put);
  if (!done) co_return done.error();
  co_return describe_placement(*(*agent)->view());
}

RequestResult<std::size_t> placed_group(const Request& request) {
  const std::size_t last = group_count(*request.context) - 1;
  const std::size_t group = to_number<std::size_t>(request.param("number")).value_or(0);
  if (group >= 1 && group <= last) return group;
  return bad_request(fmt::format("the group must be from 1 to {}; every node has group 0", last));
}

struct ReplicaMove {
  std::uint64_t from = 0, to = 0;
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{
      field("from", "The node that has the replica. It may be dead.")
          .required()
          .range(1)
          .expected("a node id"),
      field("to", "The node that is to get it.").required().range(1).expected("a node id")};
};
BOOST_DESCRIBE_STRUCT(ReplicaMove, (), (from, to))

Task<Reply<Placement>> move_replica(Request& request, Body<ReplicaMove> in) {
  const auto agent = agent_for(request);
  if (!agent) co_return agent.error();
  const auto group = placed_group(request);
  if (!group) co_return group.error();

  const auto begun = co_await (*agent)->move_replica(*group, NodeId{in.from}, NodeId{in.to});
  if (!begun) co_return begun.error();
  co_return describe_placement(*(*agent)->view());
}

Task<Reply<Placement>> unpin_group(Request& request) {
  const auto agent = agent_for(request);
  if (!agent) co_return agent.error();
  if (auto error = check_unread_body(request)) co_return *error;
  const auto group = placed_group(request);
  if (!group) co_return group.error();

  const auto done = co_await (*agent)->unpin(*group);
  if (!done) co_return done.error();
  co_return describe_placement(*(*agent)->view());
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  constexpr std::string_view kDrain = "/api/v1/system/raft/placement/nodes/:id/drain";
  return {
      route<get_placement>(get, "/api/v1/system/raft/placement", kAdministerNode, kNoResource, bounded)
          .describe("getPlacement", "Show which nodes hold each Raft group",
                    "Returns this node's view. Needs no leader.")
          .responds(409, "Placement is off."),
      route<set_draining>(put, kDrain, kAdministerNode, kNoResource, bounded)
          .describe("drainNode", "Move all replicas and the vote off a node",
                    "The node may be dead. Returns at once; remove the node when it is `drained`.")
          .responds(409, "Placement is off, the node is unknown, or its replicas would not fit elsewhere."),
      route<set_draining>(del, kDrain, kAdministerNode, kNoResource, bounded)
          .describe("cancelDrain", "Let a node hold replicas again", "Moves that have begun are completed.")
          .responds(409, "Placement is off, or the node is unknown."),
      route<move_replica>(post, "/api/v1/system/raft/placement/groups/:number/move", kAdministerNode,
                          kNoResource, bounded)
          .describe("moveReplica", "Move a replica of a Raft group to another node",
                    "Returns at once, and pins the group, so that the balancer does not undo the move.")
          .example(R"({"from":1,"to":4})", {})
          .responds(409, "Placement is off, or the move is not possible now; the error says why."),
      route<unpin_group>(del, "/api/v1/system/raft/placement/groups/:number/pin", kAdministerNode,
                         kNoResource, bounded)
          .describe("unpinGroup", "Let the balancer move a Raft group again",
                    "Its replicas may then move back.")
          .responds(409, "Placement is off."),
  };
}

}  // namespace queen::api::placement_routes
