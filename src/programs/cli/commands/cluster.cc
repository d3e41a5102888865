// `queenctl cluster`.
#include <fmt/ranges.h>

#include <algorithm>
#include <set>

#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/json_view.h"
#include "cli/framework/values.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr Option kNodeIdsArgument{"ID", Type::list, "The node ids"};
constexpr Option kForcePromotion{"--force", Type::flag, "Promote a learner even if it is far behind",
                                 "force"};

// Every change of the membership is idempotent.
ApiCall membership_change(std::string_view method, std::string_view path, std::string_view confirm = {}) {
  return {.method = method,
          .path = path,
          .retry = Retry::idempotent,
          .confirm = confirm,
          .done = "Voters {.membership.voters}, learners {.membership.learners}"};
}

std::function<Outcome(Invocation&)> calls_with_ids(ApiCall call, std::string_view field) {
  return [call = std::move(call), field](Invocation& in) -> Outcome {
    std::vector<std::int64_t> ids;
    for (const std::string& text : in.list("ID")) {
      const auto id = parse_count(text);
      if (!id) return {Exit::user, fmt::format("ID: '{}' is not a node id", text)};
      ids.push_back(*id);
    }
    return run_call(in, call,
                    [&](Request& request) { add_field(request.body, field, fmt::format("{}", ids)); });
  };
}

constexpr const char* kPlacementRoute = "/api/v1/system/raft/placement";

// Returns `1, 2 (leaving), 4 (joining)`.
std::string replicas_in_words(JsonView group) {
  std::vector<std::string> words;
  for (const JsonView replica : group["replicas"].elements()) {
    std::string state = replica["state"].text();
    if (state == "active" && !replica["ready"].is_true()) state = "not ready";
    if (state == "active" && !replica["voter"].is_true()) state = "standby";
    if (state == "orphaned") state = "set aside";
    words.push_back(replica["node"].text() + (state == "active" ? "" : " (" + state + ")"));
  }
  return fmt::to_string(fmt::join(words, ", "));
}

Outcome show_placement(Invocation& in) {
  const auto body = fetch_json(in, {.path = kPlacementRoute});
  if (!body) return body.error();
  in.out().document(*body, {"nodes",
                            {{"NODE", "id"},
                             {"ZONE", "zone"},
                             {"LIVE", "live"},
                             {"STANDBY", "standby"},
                             {"VOTES", "votes"},
                             {"DRAINING", "draining"},
                             {"REPLICAS", "replicas"},
                             {"LEADERS", "leaders"},
                             {"LOGS", "diskBytes", Unit::bytes},
                             {"ROOM", "diskRoomBytes", Unit::bytes}}});
  if (in.out().format() != Format::table) return Exit::ok;
  const JsonView placement(*body);
  std::vector<std::string> rows;
  for (const JsonView group : placement["groups"].elements())
    add_field(rows.emplace_back(group.json()), "nodes", json_string(replicas_in_words(group)));
  in.out().line("");
  in.out().document(json_array(rows), {"",
                                       {{"GROUP", "group"},
                                        {"LEADER", "leader"},
                                        {"NODES", "nodes"},
                                        {"PINNED", "pinned"},
                                        {"BLOCKED", "blocked"}}});
  if (in.has("of-tenant"))
    in.out().lines(fmt::format("\nThe tenant is in group {}", placement["tenantGroup"].integer()));
  return Exit::ok;
}

// Returns a line for each group that still lists the node.
std::set<std::string> groups_on_node(JsonView placement, std::int64_t id) {
  std::set<std::string> lines;
  for (const JsonView group : placement["groups"].elements())
    for (const JsonView replica : group["replicas"].elements())
      if (replica["node"].integer() == id)
        lines.insert(
            fmt::format("Group {} is on {}{}{}", group["group"].text(), replicas_in_words(group),
                        group["blocked"].is_null() ? "" : ", and blocked: ", group["blocked"].text()));
  return lines;
}

// Returns the placement once the node is drained.
Expected<std::string> wait_until_drained(Invocation& in, std::int64_t id, std::int64_t revision) {
  std::set<std::string> shown;
  while (sleep_ms(250)) {
    const auto body = in.call({.path = kPlacementRoute, .retry = Retry::idempotent});
    if (!body) return body.error();
    const JsonView placement(*body);
    if (placement["revision"].integer() < revision) continue;  // a load balancer chose a node that is behind
    const auto nodes = placement["nodes"].elements();
    const auto node = std::ranges::find(nodes, id, [](JsonView one) { return one["id"].integer(); });
    if (node == nodes.end() || (*node)["drained"].is_true()) return *body;
    if (!(*node)["draining"].is_true())
      return Outcome(Exit::user, fmt::format("the drain of node {} was cancelled", id));
    const auto before = std::exchange(shown, groups_on_node(placement, id));
    if (shown.empty())
      shown.insert(fmt::format("Node {} votes in group 0 until a live node replaces it", id));
    for (const std::string& line : shown)
      if (!before.contains(line)) in.out().note(line);
  }
  return Outcome(Exit::interrupted);
}

constexpr std::string_view kDrainRoute = "/api/v1/system/raft/placement/nodes/{ID}/drain";

Expected<std::string> drain_and_wait(Invocation& in) {
  auto begun = fetch_json(in, {.method = "PUT", .path = kDrainRoute, .retry = Retry::idempotent});
  return begun ? wait_until_drained(in, *in.integer("ID"), JsonView(*begun)["revision"].integer()) : begun;
}

Outcome drain_node(Invocation& in) {
  const bool cancel = in.flag("cancel");
  if (cancel && in.flag("wait")) return {Exit::user, "give --wait or --cancel, not both"};
  const ApiCall call{.method = cancel ? "DELETE" : "PUT",
                     .path = kDrainRoute,
                     .retry = Retry::idempotent,
                     .done = cancel ? "Node {ID} takes replicas again" : "Node {ID} is draining"};
  if (!in.flag("wait")) return run_call(in, call);

  const auto drained = drain_and_wait(in);
  if (!drained) return drained.error();
  in.out().result(*drained, fmt::format("Node {0} is drained. Remove it with: queenctl cluster remove {0}",
                                        *in.integer("ID")));
  return Exit::ok;
}

// Drains the node if a group still counts on it. Without placement, that route responds with 409.
Outcome drain_before_removal(Invocation& in, std::int64_t id) {
  const auto placement = in.send({.path = kPlacementRoute});
  if (!placement) return placement.error();
  if (!placement->ok()) return Exit::ok;

  bool has_replica = false;
  for (const JsonView group : JsonView(placement->body)["groups"].elements())
    for (const JsonView replica : group["replicas"].elements()) {
      const std::string state = replica["state"].text();
      has_replica |= replica["node"].integer() == id && state != "removed" && state != "orphaned";
    }
  if (!has_replica) return Exit::ok;

  const auto drained = drain_and_wait(in);
  return drained ? Outcome() : drained.error();
}

// The request is sent in any case, because an interrupted removal may have reached only some Raft groups.
Outcome remove_member(Invocation& in) {
  const std::int64_t id = *in.integer("ID");
  const auto before = in.call({.path = "/api/v1/system/raft/membership"});
  if (!before) return before.error();
  const auto lists = [&](std::string_view path) {
    return std::ranges::count(JsonView(*before)[path].elements(), id, &JsonView::integer) > 0;
  };
  const bool is_member = lists("membership.voters") || lists("membership.learners");
  if (Outcome confirmed = in.confirm(fmt::format("Remove node {} from the cluster", id)); !confirmed.ok())
    return confirmed;
  if (Outcome drained = drain_before_removal(in, id); !drained.ok()) return drained;

  ApiCall call = membership_change("DELETE", "/api/v1/system/raft/membership/members/{ID}");
  if (!is_member) call.done = "Node {ID} is not a member";
  const Outcome removed = run_call(in, call);
  return removed.ok() && !is_member ? Outcome(Exit::nothing) : removed;
}

}  // namespace

Group cluster_commands() {
  return {
      .name = "cluster",
      .summary = "Inspect and change the members of the Raft cluster",
      .commands = {
          {.name = "members",
           .summary = "Show the state of every node",
           .options = {{"--group", Type::integer, "The Raft group", "?group"}},
           .examples = {"queenctl cluster members"},
           .run = calls({.path = "/api/v1/raft/members",
                         .view = {"members",
                                  {{"ID", "nodeId"},
                                   {"ROLE", "role"},
                                   {"STATE", "state"},
                                   {"HTTP", "httpAddr"},
                                   {"VERSION", "version"},
                                   {"APPLIED", "appliedIndex"},
                                   {"LAG", "lagEntries"},
                                   {"BEHIND", "lagSeconds", Unit::seconds},
                                   {"NO COPY OF", "noCopyOf"},
                                   {"DISK%", "disk.usedPct"},
                                   {"UPTIME", "uptimeSeconds", Unit::seconds},
                                   {"ERROR", "error"}}}})},
          {.name = "placement",
           .summary = "Show which nodes hold each Raft group",
           .options = {{"--of-tenant", Type::text, "Also show the group of this tenant UUID", "?tenant"}},
           .examples = {"queenctl cluster placement"},
           .run = show_placement,
           .details = "Needs a cluster with QUEEN_RAFT_REPLICAS."},
          {.name = "drain",
           .summary = "Move all replicas and the vote off a node, which may be dead",
           .options = {{"ID", Type::integer, "The node id"},
                       {"--wait", Type::flag, "Return once the node can be removed"},
                       {"--cancel", Type::flag, "Let the node hold replicas again"}},
           .examples = {"queenctl cluster drain 4 --wait"},
           .run = drain_node,
           .details = "Needs a cluster with QUEEN_RAFT_REPLICAS. Ctrl-C ends the wait, not the drain."},
          {.name = "move",
           .summary = "Move a replica of a Raft group to another node",
           .options = {{"GROUP", Type::integer, "The Raft group"},
                       {"--from!", Type::integer, "The node that has the replica", "from"},
                       {"--to!", Type::integer, "The node that is to get it", "to"}},
           .examples = {"queenctl cluster move 3 --from 1 --to 4"},
           .run = calls({.method = "POST",
                         .path = "/api/v1/system/raft/placement/groups/{GROUP}/move",
                         .retry = Retry::idempotent,
                         .done = "Group {GROUP} is moving from node {from} to node {to}, and stays pinned "
                                 "until: queenctl cluster unpin {GROUP}"}),
           .details =
               "Needs a cluster with QUEEN_RAFT_REPLICAS. The balancer moves no replica of a pinned group, "
               "except off a node that is drained."},
          {.name = "unpin",
           .summary = "Let the balancer move a Raft group again",
           .options = {{"GROUP", Type::integer, "The Raft group"}},
           .examples = {"queenctl cluster unpin 3"},
           .run = calls({.method = "DELETE",
                         .path = "/api/v1/system/raft/placement/groups/{GROUP}/pin",
                         .retry = Retry::idempotent,
                         .done = "Group {GROUP} is not pinned"})},
          {.name = "add-learner",
           .summary = "Add a node that was started with QUEEN_RAFT_JOIN=true",
           .options = {{"ID", Type::integer, "Its QUEEN_RAFT_NODE_ID", "id"},
                       {"--raft!", Type::text, "host:port of its peer listener", "raft"},
                       {"--http!", Type::text, "host:port of its HTTP listener", "http"}},
           .examples = {"queenctl cluster add-learner 4 --raft queen-4:7400 --http queen-4:6632"},
           .run = calls(membership_change("POST", "/api/v1/system/raft/membership/learners"))},
          {.name = "promote",
           .summary = "Make learners voters",
           .options = {kNodeIdsArgument, kForcePromotion},
           .examples = {"queenctl cluster promote 4 5"},
           .run = calls_with_ids(membership_change("POST", "/api/v1/system/raft/membership/promote"), "ids")},
          {.name = "set-voters",
           .summary = "Promote the listed members and remove all other voters",
           .options = {kNodeIdsArgument, kForcePromotion, kYesOption},
           .examples = {"queenctl cluster set-voters 1 2 4"},
           .run = calls_with_ids(membership_change("PUT", "/api/v1/system/raft/membership/voters",
                                                   "Remove every voter that is not listed"),
                                 "voters")},
          {.name = "remove",
           .summary = "Remove a voter or a learner",
           .options = {{"ID", Type::integer, "The node id"}, kYesOption},
           .examples = {"queenctl cluster remove 3"},
           .run = remove_member,
           .details = "With placement, it first drains the node, and waits for that. Stop the node "
                      "afterwards, not before. "
                      "The status is 4 if it is not a member."},
          recover_command(),
          discard_command()}};
}

}  // namespace queen::cli
