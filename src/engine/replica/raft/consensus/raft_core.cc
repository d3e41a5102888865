#include "replica/raft/consensus/raft_core.h"

#include <algorithm>
#include <utility>

#include "base/invariant.h"
#include "replica/raft/consensus/input_checks.h"

namespace queen::replica {
namespace {

// Returns the highest index that is known to be committed at startup; the commit index itself is not stored.
// This includes the second-to-last membership entry, because a leader proposes a change only after the
// previous one has committed. A node must not start with an older membership, whose majorities need not
// overlap with those of the newest.
EntryIndex commit_at_startup(const RecoveredLog& log) {
  const EntryIndex commit = std::max(log.checkpoint, log.state.membership_commit);
  const std::size_t count = log.memberships.size();
  return count < 2 ? commit : std::max(commit, log.memberships[count - 2].index);
}

BridgeMember to_bridge(NodeId id, const Membership& membership) {
  const Member* member = membership.find(id);
  if (member == nullptr) return {id.value, BridgeMemberRole::none};
  return {id.value, member->voter ? BridgeMemberRole::voter : BridgeMemberRole::learner};
}

BridgeMessage to_bridge(const RaftMessage& message) {
  return {.from = message.from.value,
          .to = message.to.value,
          .term = message.term,
          .index = message.index,
          .log_term = message.log_term,
          .commit = message.commit,
          .commit_term = message.commit_term,
          .reject_hint = message.reject_hint,
          .read_round = message.read_round,
          .entry_count = message.entries.size(),
          .kind = static_cast<std::uint8_t>(message.kind),
          .reject = message.reject,
          .transfer = message.transfer};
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

const Membership& LogIndex::last_membership() const {
  return unapplied_.empty() ? membership_ : unapplied_.back();
}

qlog::Stamp LogIndex::stamp_at(EntryIndex index) const {
  const auto later = std::ranges::lower_bound(unapplied_, index, {}, &Membership::index);
  return {term_at({index.value - 1}), (later == unapplied_.begin() ? membership_ : *std::prev(later)).marker};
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

RaftMessage from_bridge(const BridgeMessage& message) {
  return {.kind = static_cast<RaftMessage::Kind>(message.kind),
          .from = {message.from},
          .to = {message.to},
          .term = message.term,
          .index = message.index,
          .log_term = message.log_term,
          .commit = message.commit,
          .commit_term = message.commit_term,
          .reject = message.reject,
          .reject_hint = message.reject_hint,
          .transfer = message.transfer,
          .read_round = message.read_round,
          .entries = {}};
}

RaftCore::RaftCore(const Consensus::Config& config, const RecoveredLog& log, ConsensusHost& host)
    // Mix the node id into the seed. Nodes with the same seed would otherwise draw the same election
    // timeouts, and split every vote.
    : host_(host), random_(config.seed ^ (config.self.value << 32)), log_(log), written_(log.last) {
  std::vector<BridgeMember> members;
  for (const Member& member : log_.membership().members)
    members.push_back(to_bridge(member.id, log_.membership()));

  // Start in the term of the log's last entry if that is above the saved term. This can happen because
  // snapshots and a new cluster's first entry are written without going through raft-rs.
  const std::uint64_t term = std::max(log.state.term, log_.term_at(log.last));
  const BridgeConfig initial{.id = config.self.value,
                             .term = term,
                             .vote = term == log.state.term ? log.state.vote.value : 0,
                             .commit = log_.applied().value,
                             .election_ticks = config.election_ticks,
                             .heartbeat_ticks = config.heartbeat_ticks,
                             .members = members.data(),
                             .member_count = members.size()};

  const BridgeStorage callbacks = storage();
  bridge_.reset(queen_raft_new(&initial, &callbacks));
  INVARIANT(bridge_ != nullptr, "invalid Raft settings: node {}, {} election ticks, {} heartbeat ticks",
            config.self.value, config.election_ticks, config.heartbeat_ticks);
  refresh();
}

BridgeStorage RaftCore::storage() {
  static constexpr auto kSelf = [](void* context) { return static_cast<RaftCore*>(context); };
  return {
      .context = this,
      .purged = [](void* core) { return kSelf(core)->log_.purged().value; },
      .last = [](void* core) { return kSelf(core)->log_.last().value; },
      .term = [](void* core, std::uint64_t index) { return kSelf(core)->log_.term_at({index}); },
      .is_membership = [](void* core,
                          std::uint64_t index) { return kSelf(core)->log_.is_unapplied_membership({index}); },
      .snapshot = [](void* core, std::uint64_t to) { return kSelf(core)->host_.snapshot_for({to}).value; },
  };
}

void RaftCore::refresh() {
  status_ = queen_raft_status(bridge_.get());
  // raft-rs appends only one entry by itself: the empty entry with which a new leader begins its term. Add it
  // to `log_` here.
  if (leads() && status_.last == log_.last().value + 1) {
    log_.append(status_.term, nullptr);
    unwritten_.emplace_back();
  }
  INVARIANT(status_.last == log_.last().value, "raft-rs has {} entries, the log index {}", status_.last,
            log_.last().value);
}

void RaftCore::append(const EntryPtr& entry) {
  log_.append(entry->term, entry->membership ? &*entry->membership : nullptr);
  unwritten_.push_back(entry);
}

void RaftCore::truncate(EntryIndex first) {
  const std::uint64_t removed = log_.last().value + 1 - first.value;
  unwritten_.resize(unwritten_.size() - std::min<std::uint64_t>(removed, unwritten_.size()));
  log_.truncate(first);
}

void RaftCore::tick(MayCampaign may_campaign) {
  call(queen_raft_tick, random_.next(), may_campaign == MayCampaign::yes);
}

void RaftCore::step(const RaftMessage& message) {
  std::vector<BridgeEntry> entries;
  entries.reserve(message.entries.size());
  for (const EntryPtr& entry : message.entries)
    entries.push_back({entry->index.value, entry->term, entry->membership.has_value()});
  const BridgeMessage header = to_bridge(message);
  queen_raft_step(bridge_.get(), &header, entries.data());

  // raft-rs either ignores the entries of an append, or accepts all of them from the first one that the log
  // lacks. Find that entry.
  const auto first_new = std::ranges::find_if(
      message.entries, [&](const EntryPtr& entry) { return log_.term_at(entry->index) != entry->term; });
  if (first_new != message.entries.end() &&
      queen_raft_term(bridge_.get(), (*first_new)->index.value) == (*first_new)->term) {
    truncate((*first_new)->index);
    std::for_each(first_new, message.entries.end(), [&](const EntryPtr& entry) { append(entry); });
  }
  refresh();
}

bool RaftCore::propose(const std::vector<EntryPtr>& entries) {
  const bool accepted = entries.front()->membership ? queen_raft_propose_membership(bridge_.get())
                                                    : queen_raft_propose(bridge_.get(), entries.size());
  if (!accepted) return false;
  for (const EntryPtr& entry : entries) append(entry);
  refresh();
  return true;
}

std::optional<RaftCore::Ready> RaftCore::take_ready() {
  Ready ready{};
  if (!queen_raft_take_ready(bridge_.get(), &ready)) return std::nullopt;
  INVARIANT(ready.entry_count == unwritten_.size(), "raft-rs has {} unwritten entries, the log index {}",
            ready.entry_count, unwritten_.size());

  last_ready_ = ready.number;
  ready.entries = std::exchange(unwritten_, {});
  EntryIndex index{log_.last().value - ready.entry_count};
  ready.truncates = index < written_;
  written_ = log_.last();

  for (EntryPtr& entry : ready.entries) {
    ++index.value;
    if (entry == nullptr) entry = host_.make_blank(index, log_.term_at(index));
    entry->stamp = log_.stamp_at(index);
  }
  return ready;
}

void RaftCore::apply(EntryIndex index) {
  const EntryIndex next = log_.next_membership();
  if (next == EntryIndex{} || next > index) {
    log_.apply(index);
  } else {
    const Membership before = log_.membership();
    log_.apply(index);

    for (const NodeId id : changed_members(before, log_.membership())) {
      const BridgeMember member = to_bridge(id, log_.membership());
      const bool changed = queen_raft_set_member(bridge_.get(), &member);
      INVARIANT(changed, "raft-rs refused to change member {} at entry {}", id.value, index.value);
    }

    for (const Member& old : before.members)
      if (const Member* member = log_.membership().find(old.id);
          member && member->directory_id != old.directory_id)
        forget_progress(old.id);
  }

  call(queen_raft_applied, index.value);
}

}  // namespace queen::replica
