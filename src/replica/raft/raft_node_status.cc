// The methods of RaftNode that report its role, its leader and its problem to other threads.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "replica/raft/raft_node.h"

namespace queen::replica {

std::pair<Problem, std::string> RaftNode::problem() const {
  if (no_space_ && no_space_->commit == context_.consensus->status().commit)
    return {Problem::disk_full, no_space_->text};
  auto found = discovery_.problem(state_.directory_id);
  if (found.first != Problem::none) return found;
  if (fitness_.left_behind())
    return {Problem::disk_stalled,
            fmt::format("a write to the log has taken {} s so far: check the disk and its free space",
                        log_.write_delay_us() / 1'000'000)};
  if (auto doubts = describe_doubts()) return {Problem::log_in_doubt, std::move(*doubts)};
  return found;
}

// Returns nullopt unless doubts may be the reason that there is no leader.
std::optional<std::string> RaftNode::describe_doubts() const {
  const auto status = context_.consensus->status();
  if (status.leads || peers_.leader_silence_us() < 3 * context_.settings.election_us) return std::nullopt;
  auto [in_doubt, silent] = peers_.electorate();
  if (status.in_doubt) in_doubt.push_back(context_.self().value);
  if (in_doubt.empty()) return std::nullopt;
  std::ranges::sort(in_doubt);
  return fmt::format(
      "recovery removed the end of the log of node {}, which may have held acknowledged writes, so an "
      "election needs every voter; {}",
      fmt::join(in_doubt, ", "),
      silent.empty() ? "if this lasts, a majority has lost such writes: see QUEEN_RAFT_FORCE_RECOVER"
                     : fmt::format("waiting for node {}", fmt::join(silent, ", ")));
}

Role RaftNode::role_of(const Consensus::Status& status, Problem problem) const {
  if (halted_ || problem == Problem::removed) return Role::stopped;
  if (status.leads)
    return context_.consensus->term_at(log_.applied()) == status.term ? Role::leader : Role::candidate;
  if (!context_.membership().is_voter(context_.self())) return Role::learner;
  return peers_.leader().value == 0 ? Role::candidate : Role::follower;
}

// A node that has no data or was removed cannot apply the entries of its commands, so it must not forward
// any.
void RaftNode::publish_leader() {
  const auto status = context_.consensus->status();
  const NodeId leader =
      halted_ || discovery_.newest_membership().find(context_.self()) == nullptr ? NodeId{} : peers_.leader();
  {
    const std::lock_guard lock(mutex_);
    status_.last = status.last;
    status_.committed = status.commit;
    if (status_.leader == leader && status_.term == status.term) return;
    status_.leader = leader;
    status_.term = status.term;
    status_.counters.leader_changes += leader.value != 0 ? 1 : 0;
  }
  context_.log.info("leader", {{"node", leader.value}, {"term", status.term}});
  events_.on_leader();
}

void RaftNode::publish_status() {
  publish_leader();
  const auto status = context_.consensus->status();
  auto view = peers_.view();
  auto [found, problem_text] = problem();
  const auto clock_offset_us = peers_.majority_clock_offset_us();
  const std::lock_guard lock(mutex_);
  clock_offset_us_ = clock_offset_us;
  status_.self = context_.self();
  published_us_ = context_.now_us();
  status_.role = role_of(status, found);
  status_.purged = status.purged;
  if (const Membership& newest = discovery_.newest_membership(); status_.membership.index != newest.index)
    status_.membership = newest;
  if (view) {
    status_.leader_last = view->view.last;
    status_.leader_committed = view->view.commit;
    status_.progress = std::move(view->view.progress);
    status_.view_age_us = view->age_us;
    status_.quorum_age_us = view->view.quorum_age_us + view->age_us;
  }
  status_.problem = found;
  status_.problem_text = std::move(problem_text);
  status_.loading_snapshot = offers_.loading();
  status_.cache_bytes = log_.cache_bytes();
  status_.counters.proposals = leadership_.proposals();
  status_.counters.messages_dropped = context_.links.dropped();
  status_.counters.snapshots_offered = offers_.offered();
}

// The Raft thread waits for the disk when it saves a term or a vote. What it published before is then false.
ClusterStatus RaftNode::status() const {
  const std::lock_guard lock(mutex_);
  const std::int64_t age_us = context_.now_us() - published_us_;
  if (status_.role == Role::stopped || age_us <= kStalledDiskUs) return status_;
  ClusterStatus stale = status_;
  stale.role = Role::candidate;
  stale.leader = {};
  stale.problem = Problem::disk_stalled;
  stale.problem_text =
      fmt::format("this node has not taken part in the cluster for {} s: check whether its disk hangs",
                  age_us / 1'000'000);
  return stale;
}

Cluster::Leader RaftNode::leader() const {
  const std::lock_guard lock(mutex_);
  return {status_.leader, status_.term};
}

std::int64_t RaftNode::clock_limit_us() const {
  const std::lock_guard lock(mutex_);
  return clock_offset_us_ ? context_.now_us() + *clock_offset_us_ + context_.settings.clock_skew_max_us
                          : INT64_MAX;
}

}  // namespace queen::replica
