#include "replica/raft/consensus/input_checks.h"

#include <fmt/format.h>

#include <algorithm>

namespace queen::replica {
namespace {

// No cluster reaches this term or index. The limit keeps sums of them from overflowing.
constexpr std::uint64_t kTermOrIndexMax = 1ULL << 62;

bool is_usable_membership(const Membership& membership) {
  NodeId previous;
  for (const Member& member : membership.members) {
    if (member.id <= previous) return false;
    previous = member.id;
  }
  return membership.voters() > 0;
}

// Checks the fields of an append message. Each node writes entry 1 itself or gets it in a snapshot, so the
// entry before those of an append always has a non-zero index and term.
bool is_well_formed_append(const RaftMessage& append) {
  if (append.index == 0 || append.log_term == 0) return false;
  std::uint64_t index = append.index, term = append.log_term;
  for (const EntryPtr& entry : append.entries) {
    if (entry->index.value != ++index || entry->term < term) return false;
    if (entry->membership && !is_usable_membership(*entry->membership)) return false;
    term = entry->term;
  }
  return term <= append.term;
}

bool terms_cover_log(const RecoveredLog& log) {
  if (log.terms.empty()) return log.last == EntryIndex{};
  TermRun previous{.first = {}, .term = 1};
  for (const TermRun& run : log.terms) {
    if (run.first <= previous.first || run.term < previous.term) return false;
    previous = run;
  }
  return log.terms.front().first <= log.purged && previous.first <= log.last;
}

bool memberships_fit_log(const RecoveredLog& log) {
  if (log.last == EntryIndex{}) return log.membership.members.empty() && log.memberships.empty();
  EntryIndex previous = log.checkpoint;
  for (const Membership& membership : log.memberships) {
    if (membership.index <= previous || !is_usable_membership(membership)) return false;
    previous = membership.index;
  }
  return previous <= log.last && log.membership.index <= log.checkpoint &&
         is_usable_membership(log.membership);
}

}  // namespace

Status check_recovered_log(const RecoveredLog& log) {
  const auto corrupt = [&](std::string_view problem) {
    return Error{Errc::corrupt,
                 fmt::format("{} (purged {}, checkpoint {}, committed membership {}, last entry {})", problem,
                             log.purged.value, log.checkpoint.value, log.state.membership_commit.value,
                             log.last.value)};
  };
  if (std::max(log.checkpoint, log.state.membership_commit) > log.last)
    return corrupt("the Raft log lacks committed entries");
  if (log.purged > log.checkpoint) return corrupt("the Raft log is purged beyond the checkpoint");
  if (!terms_cover_log(log)) return corrupt("the terms of the Raft log are missing or out of order");
  if (!memberships_fit_log(log))
    return corrupt("the memberships of the Raft log are missing or out of order");
  return {};
}

bool is_well_formed(const RaftMessage& message, NodeId self) {
  if (message.to != self || message.from == self || message.from == NodeId{} || message.term == 0)
    return false;
  if (std::max({message.term, message.index, message.commit, message.reject_hint}) > kTermOrIndexMax)
    return false;
  if (message.transfer && message.kind != RaftMessage::Kind::vote) return false;
  return message.kind == RaftMessage::Kind::append ? is_well_formed_append(message) : message.entries.empty();
}

bool contradicts_committed(const RaftMessage& message, const LogIndex& log, EntryIndex commit) {
  const auto contradicts = [&](EntryIndex index, std::uint64_t term) {
    // The term of an entry that was purged from the log is unknown. But terms never decrease along the log,
    // so a term above that of the last purged entry is a contradiction.
    if (index < log.purged()) return term > log.term_at(log.purged());
    return index <= commit && log.term_at(index) != term;
  };
  if (message.kind == RaftMessage::Kind::heartbeat)
    return message.commit_term != 0 && contradicts(EntryIndex{message.commit}, message.commit_term);
  return contradicts(EntryIndex{message.index}, message.log_term) ||
         std::ranges::any_of(message.entries,
                             [&](const EntryPtr& entry) { return contradicts(entry->index, entry->term); });
}

bool is_valid_proposal(const std::vector<EntryPtr>& entries, const LogIndex& log, std::uint64_t term) {
  std::uint64_t index = log.last().value;
  for (const EntryPtr& entry : entries) {
    if (entry->index.value != ++index || entry->term != term) return false;
    if (!entry->membership) continue;
    if (entries.size() > 1 || !is_usable_membership(*entry->membership)) return false;
    if (changed_members(log.membership(), *entry->membership).size() > 1) return false;
  }
  return !entries.empty();
}

std::vector<NodeId> changed_members(const Membership& before, const Membership& after) {
  std::vector<NodeId> changed;
  for (const Member& member : after.members) {
    const Member* old = before.find(member.id);
    if (old == nullptr || old->voter != member.voter) changed.push_back(member.id);
  }
  for (const Member& member : before.members)
    if (after.find(member.id) == nullptr) changed.push_back(member.id);
  std::ranges::stable_partition(changed, [&](NodeId id) { return after.is_voter(id); });
  return changed;
}

}  // namespace queen::replica
