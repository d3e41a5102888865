#include "replica/raft/consensus/log_index.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::replica {
namespace {

// The commit index is not stored, but a node must not come back with a membership that is two changes old:
// its majorities need not overlap with the current ones. A leader proposes a change only after the previous
// one is committed, so the second-to-last membership entry of any log is committed.
EntryIndex commit_at_startup(const RecoveredLog& log) {
  const EntryIndex commit = std::max(log.checkpoint, log.state.membership_commit);
  const std::size_t count = log.memberships.size();
  return count < 2 ? commit : std::max(commit, log.memberships[count - 2].index);
}

}  // namespace

LogIndex::LogIndex(const RecoveredLog& log)
    : purged_(log.purged),
      last_(log.last),
      terms_(log.terms),
      membership_(log.membership),
      unapplied_(log.memberships.begin(), log.memberships.end()) {
  apply(commit_at_startup(log));
}

std::uint64_t LogIndex::term_at(EntryIndex index) const {
  if (index < purged_ || index > last_) return 0;
  const auto next_run = std::ranges::upper_bound(terms_, index, {}, &TermRun::first);
  return next_run == terms_.begin() ? 0 : std::prev(next_run)->term;
}

bool LogIndex::is_unapplied_membership(EntryIndex index) const {
  return std::ranges::binary_search(unapplied_, index, {}, &Membership::index);
}

EntryIndex LogIndex::next_membership() const {
  return unapplied_.empty() ? EntryIndex{} : unapplied_.front().index;
}

void LogIndex::append(std::uint64_t term, const Membership* membership) {
  ++last_.value;
  if (terms_.empty() || terms_.back().term != term) terms_.push_back({last_, term});
  if (membership != nullptr) unapplied_.emplace_back(*membership).index = last_;
}

void LogIndex::truncate(EntryIndex first) {
  INVARIANT(first > applied_, "truncation at {}, but {} is applied", first.value, applied_.value);
  last_ = std::min(last_, EntryIndex{first.value - 1});
  while (!terms_.empty() && terms_.back().first > last_) terms_.pop_back();
  while (!unapplied_.empty() && unapplied_.back().index > last_) unapplied_.pop_back();
}

void LogIndex::apply(EntryIndex index) {
  INVARIANT(index <= last_, "apply to {}, but the log ends at {}", index.value, last_.value);
  applied_ = std::max(applied_, index);
  while (!unapplied_.empty() && unapplied_.front().index <= applied_) {
    membership_ = std::move(unapplied_.front());
    unapplied_.pop_front();
  }
}

void LogIndex::purge(EntryIndex index) {
  INVARIANT(index <= applied_, "purge to {}, but only {} is applied", index.value, applied_.value);
  if (index <= purged_) return;
  purged_ = index;
  const auto next_run = std::ranges::upper_bound(terms_, index, {}, &TermRun::first);
  terms_.erase(terms_.begin(), std::prev(next_run));
}

}  // namespace queen::replica
