#include "replica/join.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

namespace queen::replica {
namespace {

JoinResponse join_refused(const MemberChangeResult& result) {
  constexpr std::array kLasting{ErrorCode::address_mismatch, ErrorCode::bad_request};
  return {.error = result.error, .retry = std::ranges::count(kLasting, result.code) == 0};
}

}  // namespace

Task<JoinResponse> admit_joiner(std::vector<Cluster*> groups, bool placed, Joiner joiner,
                                Executor& executor) {
  // A node that only some groups admit would never start, and would hold up the erasures of those groups.
  for (std::size_t group = 0; group < groups.size(); ++group)
    if (groups[group]->leader().id == NodeId{})
      co_return JoinResponse{.error = fmt::format("Raft group {} has no leader", group), .retry = true};

  const std::int64_t deadline_us = executor.clock().mono_us() + kAdmissionUs;
  MemberChange change{.kind = MemberChange::Kind::join,
                      .ids = {},
                      .raft_address = joiner.raft_address,
                      .http_address = joiner.http_address,
                      .directory_id = joiner.directory_id,
                      .data_version_max = joiner.data_version_max,
                      .should_vote = !placed && !joiner.standby};
  if (joiner.id != NodeId{}) change.ids = {joiner.id};

  const auto add_to = [&](Cluster& group) {
    return callback_result<MemberChangeResult>(
        executor, [&](auto done) { group.change_members(change, deadline_us, std::move(done)); });
  };

  MemberChangeResult result = co_await add_to(*groups.front());
  if (!result.ok()) co_return join_refused(result);
  const std::vector<Member> members = groups.front()->status().membership.members;
  const auto admitted = std::ranges::find(members, joiner.raft_address, &Member::raft_address);
  if (admitted == members.end()) co_return JoinResponse{.error = "the node was removed again", .retry = true};

  change.ids = {admitted->id};
  for (Cluster* group : groups) {
    if (group->status().membership.find(admitted->id) != nullptr) continue;
    result = co_await add_to(*group);
    if (!result.ok()) co_return join_refused(result);
  }
  co_return JoinResponse{.id = admitted->id};
}

}  // namespace queen::replica
