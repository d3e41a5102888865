#include "replica/raft/peers/member_lag.h"

#include <algorithm>

namespace queen::replica {

void MemberLag::measure(LeaderView& view, std::int64_t now_us) {
  constexpr std::size_t kCommitsMax = 2048;
  if (commits_.size() >= kCommitsMax) thin_out(now_us);
  if (view.commit > committed_) commits_.push_back({std::exchange(committed_, view.commit), now_us});
  if (commits_.empty()) return;

  const bool first_view = members_.empty();
  std::erase_if(members_, [&view](const auto& known) {
    return std::ranges::count(view.progress, known.first, &MemberProgress::id) == 0;
  });

  for (MemberProgress& member : view.progress) {
    // Remember each member's last acknowledged index, because a new leader reports 0 until the member has
    // responded to it. A new member is empty, and its lag counts from when it was added.
    using enum Known::Copy;
    const Known added{.matched = commits_.back().after, .copy = first_view ? unknown : missing};
    Known& known = members_.try_emplace(member.id, added).first->second;
    if (member.matched != EntryIndex{}) known = {.matched = member.matched, .copy = present};
    if (member.other_directory || (member.live && known.copy == unknown)) known.copy = missing;

    const auto later = std::ranges::upper_bound(commits_, known.matched, {}, &Commit::after);
    member.lag_us = known.matched < view.commit ? now_us - std::prev(later)->at_us : 0;
    member.no_copy = known.copy == missing;
  }
}

// Drops some of the recorded commit times, so that the gap between two of them is about a sixteenth of their
// age. Even ten years then leave fewer than 1,000.
void MemberLag::thin_out(std::int64_t now_us) {
  std::size_t kept = 1;
  for (std::size_t i = 1; i < commits_.size(); ++i) {
    const std::int64_t gap_end_us = i + 1 < commits_.size() ? commits_[i + 1].at_us : now_us;
    if (gap_end_us - commits_[kept - 1].at_us > (now_us - gap_end_us) / 16) commits_[kept++] = commits_[i];
  }
  commits_.resize(kept);
}

}  // namespace queen::replica
