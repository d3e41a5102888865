#include "replica/raft/members/change_plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <tuple>

namespace queen::replica {
namespace {

using NodeIds = std::set<NodeId>;

template <class... Args>
MemberChangeResult refused(const char* code, fmt::format_string<Args...> text, Args&&... args) {
  return {code, fmt::format(text, std::forward<Args>(args)...)};
}

NodeIds voters_of(const Membership& membership) {
  NodeIds out;
  for (const Member& member : membership.members)
    if (member.voter) out.insert(member.id);
  return out;
}

const MemberProgress& progress_of(const ChangeFacts& facts, NodeId id) {
  return *std::ranges::find(facts.progress, id, &MemberProgress::id);
}

std::optional<MemberChangeResult> check_quorum(const ChangeFacts& facts, const NodeIds& voters) {
  const auto live = std::ranges::count_if(voters, [&](NodeId id) { return progress_of(facts, id).live; });
  if (static_cast<std::size_t>(live) > voters.size() / 2) return std::nullopt;
  return refused("no_quorum",
                 "only {} of {} voters would be live, and a majority is needed; start the others first", live,
                 voters.size());
}

std::optional<MemberChangeResult> check_caught_up(const ChangeFacts& facts, NodeId id, bool force) {
  const MemberProgress& progress = progress_of(facts, id);
  if (!progress.live)
    return refused("learner_behind", "learner {} does not respond; start it first", id.value);
  // A learner that has matched nothing still needs its snapshot, however short the log is.
  const std::uint64_t lag = facts.commit.value - std::min(facts.commit, progress.matched).value;
  if (force || (progress.matched.value > 0 && lag <= facts.promote_lag_max)) return std::nullopt;
  return refused("learner_behind",
                 "learner {} is {} entries behind or has not loaded its snapshot, and "
                 "QUEEN_RAFT_PROMOTE_MAX_LAG is {}; wait for it, or set force",
                 id.value, lag, facts.promote_lag_max);
}

ChangeStep remove_member(const ChangeFacts& facts, NodeId id) {
  if (id == facts.self) return TransferLeadership{};
  Membership next = facts.membership;
  std::erase_if(next.members, [id](const Member& member) { return member.id == id; });
  return next;
}

// Promotes first. Then removes the voters that are not live before the others, so that a majority stays live.
// The leader follows, and the origin goes last, because it drives the change.
ChangeStep reach_voters(const ChangeFacts& facts, const NodeIds& wanted, bool force) {
  const NodeIds current = voters_of(facts.membership);
  if (wanted == current) return MemberChangeResult{};
  if (wanted.empty())
    return refused("last_voter", "a cluster needs at least one voter; promote another first");
  for (const NodeId id : wanted)
    if (facts.membership.find(id) == nullptr)
      return refused("not_a_member", "node {} is not a member; add it as a learner first", id.value);
  for (const NodeIds* voters : {&current, &wanted})
    if (auto refusal = check_quorum(facts, *voters)) return *refusal;
  std::vector<NodeId> promoted, removed;
  std::ranges::set_difference(wanted, current, std::back_inserter(promoted));
  std::ranges::set_difference(current, wanted, std::back_inserter(removed));
  for (const NodeId id : promoted)
    if (auto refusal = check_caught_up(facts, id, force)) return *refusal;
  if (promoted.empty()) {
    const auto order = [&](NodeId id) {
      return std::tuple(id == facts.origin, id == facts.self, progress_of(facts, id).live);
    };
    return remove_member(facts, *std::ranges::min_element(removed, {}, order));
  }
  Membership next = facts.membership;
  std::ranges::find(next.members, promoted.front(), &Member::id)->voter = true;
  return next;
}

ChangeStep add_existing(const MemberChange& change, const Member& member) {
  const std::uint64_t id = member.id.value;
  if (member.voter) return refused("already_voter", "node {} is already a voter", id);
  if (member.raft_address != change.raft_address || member.http_address != change.http_address)
    return refused("address_mismatch", "learner {} has the addresses {} and {}; remove it first", id,
                   member.raft_address, member.http_address);
  return MemberChangeResult{};
}

ChangeStep plan_learner(const MemberChange& change, const ChangeFacts& facts) {
  const NodeId id = change.ids.front();
  for (const std::string* address : {&change.raft_address, &change.http_address})
    if (address->empty() || address->size() > kAddressBytesMax)
      return refused("bad_request", "raft and http must be addresses of 1 to {} bytes", kAddressBytesMax);
  if (const Member* member = facts.membership.find(id)) return add_existing(change, *member);
  if (facts.membership.members.size() == kMembersMax)
    return refused("bad_request", "the cluster has {} members, which is the limit", kMembersMax);
  if (std::ranges::count(facts.membership.members, change.raft_address, &Member::raft_address) > 0)
    return refused("address_mismatch", "another member has the address {}", change.raft_address);
  if (auto refusal = check_quorum(facts, voters_of(facts.membership))) return *refusal;
  if (!facts.candidate) return ProbeCandidate{};
  if (facts.candidate->data_version_max < facts.membership.data_version)
    return refused("version", "node {} reads data version {} and the cluster uses {}; upgrade it first",
                   id.value, facts.candidate->data_version_max, facts.membership.data_version);
  Membership next = facts.membership;
  next.members.insert(std::ranges::lower_bound(next.members, id, {}, &Member::id),
                      {id, false, change.raft_address, change.http_address, facts.candidate->directory_id});
  return next;
}

}  // namespace

ChangeStep next_step(const MemberChange& change, const ChangeFacts& facts) {
  using enum MemberChange::Kind;
  const bool single = change.kind == add_learner || change.kind == remove;
  if ((single && change.ids.size() != 1) || std::ranges::count(change.ids, NodeId{}) > 0)
    return refused("bad_request", "{} is required; ids start at 1",
                   single ? "one node id" : "a list of node ids");
  if (change.kind == add_learner) return plan_learner(change, facts);
  NodeIds voters = change.kind == set_voters ? NodeIds() : voters_of(facts.membership);
  if (change.kind != remove) {
    voters.insert(change.ids.begin(), change.ids.end());
    return reach_voters(facts, voters, change.force);
  }
  const NodeId id = change.ids.front();
  if (voters.erase(id) > 0) return reach_voters(facts, voters, false);
  if (facts.membership.find(id) == nullptr) return MemberChangeResult{};
  if (auto refusal = check_quorum(facts, voters)) return *refusal;
  return remove_member(facts, id);
}

}  // namespace queen::replica
