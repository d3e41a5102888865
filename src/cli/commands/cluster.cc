// `queenctl cluster`.
#include <fmt/ranges.h>

#include <algorithm>

#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/json_view.h"
#include "cli/framework/values.h"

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

// The request is sent in any case, because an interrupted removal may have reached only some Raft groups.
Outcome remove_member(Invocation& in) {
  const auto before = in.call({.path = "/api/v1/system/raft/membership"});
  if (!before) return before.error();
  const auto lists = [&](std::string_view path) {
    return std::ranges::count(JsonView(*before)[path].elements(), *in.integer("ID"), &JsonView::integer) > 0;
  };
  ApiCall call = membership_change("DELETE", "/api/v1/system/raft/membership/members/{ID}",
                                   "Remove node {ID} from the cluster");
  if (lists("membership.voters") || lists("membership.learners")) return run_call(in, call);
  call.done = "Node {ID} is not a member";
  const Outcome removed = run_call(in, call);
  return removed.ok() ? Outcome(Exit::nothing) : removed;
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
                                   {"DISK%", "disk.usedPct"},
                                   {"UPTIME", "uptimeSeconds", Unit::seconds},
                                   {"ERROR", "error"}}}})},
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
           .details = "Stop the node afterwards, not before. The status is 4 if it is not a member."}}};
}

}  // namespace queen::cli
