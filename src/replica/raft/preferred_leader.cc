#include "replica/raft/preferred_leader.h"

#include <algorithm>

namespace queen::replica {
namespace {

constexpr std::uint64_t kPreferredLagMax = 64;  // entries
constexpr std::int64_t kPreferredSilenceMaxUs = 1'000'000;
constexpr std::int64_t kAfterHandOverUs = 60'000'000;
constexpr std::int64_t kAttemptIntervalUs = 10'000'000, kAttemptIntervalMaxUs = 640'000'000;

NodeId preferred_voter(const Membership& membership, std::size_t group) {
  std::vector<NodeId> voters;
  for (const Member& member : membership.members)
    if (member.voter) voters.push_back(member.id);
  return voters.empty() ? NodeId{} : voters[group % voters.size()];
}

}  // namespace

void PreferredLeader::on_handed_over(NodeId from, std::int64_t now_us) {
  handed_over_by_ = from;
  handed_over_us_ = now_us;
}

std::optional<NodeId> PreferredLeader::next_transfer(const Leading& leading, std::int64_t now_us) {
  const NodeId preferred = preferred_voter(leading.membership, group_);
  if (preferred == leading.self || now_us < next_attempt_us_) return std::nullopt;
  if (preferred == handed_over_by_ && now_us - handed_over_us_ < kAfterHandOverUs) return std::nullopt;
  const auto member = std::ranges::find(leading.progress, preferred, &MemberProgress::id);
  if (member == leading.progress.end() || !member->live ||
      member->last_ack_us.value_or(INT64_MAX) > kPreferredSilenceMaxUs ||
      member->matched.value + kPreferredLagMax < leading.last.value)
    return std::nullopt;
  // A transfer that fails stops writes for an election timeout, so it is repeated ever more rarely.
  const bool failed_before = std::exchange(attempt_term_, leading.term) == leading.term;
  interval_us_ = failed_before ? std::min(2 * interval_us_, kAttemptIntervalMaxUs) : kAttemptIntervalUs;
  next_attempt_us_ = now_us + interval_us_;
  return preferred;
}

}  // namespace queen::replica
