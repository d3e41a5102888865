// The raft-rs state machine of one replica, together with an index of its log. RaftCore keeps the two in
// step.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

#include "base/ids.h"
#include "replica/raft/bridge/bridge.h"
#include "replica/raft/consensus/consensus.h"

namespace queen::replica {

// What Raft needs to know about the log, in memory: terms and memberships, but no entries.
// Takes memory per term and per unapplied membership entry, not per entry. Not thread-safe.
class LogIndex {
 public:
  // Builds the index from the recovered `log`, which must pass check_recovered_log(). The entries that `log`
  // proves to be committed count as applied.
  explicit LogIndex(const RecoveredLog& log);

  EntryIndex purged() const { return purged_; }
  // Entries up to here are committed and durable, and their memberships have taken effect.
  EntryIndex applied() const { return applied_; }
  EntryIndex last() const { return last_; }
  // Returns 0 if `index` is below purged() or above last().
  std::uint64_t term_at(EntryIndex index) const;
  // The membership as of applied().
  const Membership& membership() const { return membership_; }
  // Returns whether the entry at `index` changes the membership and is not yet applied.
  bool is_unapplied_membership(EntryIndex index) const;
  // Returns the index of the first membership entry above applied(), or 0 if there is none.
  EntryIndex next_membership() const;
  // Returns the last membership in the log, whether or not it is applied.
  const Membership& last_membership() const;
  // Returns the trailer for the log records of the entry at `index`: the previous entry's term and the
  // cluster's secret. `index` must be above applied().
  qlog::Stamp stamp_at(EntryIndex index) const;

  // Adds an entry after last(). `membership` is null unless it is a membership entry.
  void append(std::uint64_t term, const Membership* membership);
  // Removes the entries from `first` on, which must be above applied().
  void truncate(EntryIndex first);
  // Advances applied() to `index`, which must not exceed last().
  void apply(EntryIndex index);
  // Forgets the terms below `index`, which must not exceed applied().
  void purge(EntryIndex index);

 private:
  EntryIndex purged_, applied_, last_;
  std::vector<TermRun> terms_;
  Membership membership_;
  std::deque<Membership> unapplied_;  // the memberships of the entries above applied(), in log order
};

// Wraps raft-rs. Methods without a comment are described in bridge.h; they do not validate their input, which
// Consensus does. Only two methods of ConsensusHost are called: make_blank() from take_ready(), and
// snapshot_for() from any non-const method. Not thread-safe.
class RaftCore {
 public:
  enum class MayCampaign : bool { no, yes };
  struct Ready : BridgeReady {
    std::vector<EntryPtr> entries;  // the new entries that must be written to the log
    // True if `entries` replace existing entries, so that the log must first be truncated.
    bool truncates = false;
  };

  // `log` must pass check_recovered_log(). `host` must outlive this object.
  RaftCore(const Consensus::Config& config, const RecoveredLog& log, ConsensusHost& host);
  RaftCore(const RaftCore&) = delete;
  RaftCore& operator=(const RaftCore&) = delete;

  const BridgeStatus& status() const { return status_; }
  bool leads() const { return status_.role == BridgeRole::leader; }
  const LogIndex& log() const { return log_; }
  // Returns whether raft-rs has appended entries that take_ready() has not yet returned for writing.
  bool has_unwritten() const { return !unwritten_.empty(); }
  EntryIndex matched(NodeId member) const { return {queen_raft_matched(bridge_.get(), member.value)}; }

  void tick(MayCampaign may_campaign);
  void step(const RaftMessage& message);
  bool propose(const std::vector<EntryPtr>& entries);
  std::optional<Ready> take_ready();
  // Reports that the entries that take_ready() returned are durable, up to the batch `number`.
  void persisted(std::uint64_t number) { call(queen_raft_persisted, number); }
  // Reports that all entries that take_ready() has returned are durable.
  void all_persisted() { persisted(last_ready_); }
  // Advances log().applied() and puts the membership as of `index` in force. If a member's data directory has
  // changed, the leader forgets which entries that member had acknowledged.
  void apply(EntryIndex index);
  void purge(EntryIndex index) { log_.purge(index); }

  void campaign() { call(queen_raft_campaign); }
  void step_down() { call(queen_raft_step_down); }
  void transfer(NodeId to) { call(queen_raft_transfer, to.value); }
  void read(std::uint64_t round) { call(queen_raft_read, round); }
  void unreachable(NodeId member) { call(queen_raft_unreachable, member.value); }
  void snapshot_sent(NodeId member) { call(queen_raft_snapshot_sent, member.value); }
  void forget_progress(NodeId member) { call(queen_raft_forget_progress, member.value); }

 private:
  template <class... Arguments>
  void call(void (*function)(BridgeNode*, Arguments...), Arguments... arguments) {
    function(bridge_.get(), arguments...);
    refresh();
  }
  // Copies the status of raft-rs into `status_`. Call it after every call that may change the state of
  // raft-rs.
  void refresh();
  BridgeStorage storage();
  void append(const EntryPtr& entry);
  void truncate(EntryIndex first);

  ConsensusHost& host_;
  SeededRandom random_;
  LogIndex log_;
  // The entries at the end of `log_` that take_ready() has not yet returned for writing. Null stands for the
  // empty entry with which a new leader begins its term.
  std::vector<EntryPtr> unwritten_;
  EntryIndex written_;  // the last entry that take_ready() has returned for writing
  std::uint64_t last_ready_ = 0;
  std::unique_ptr<BridgeNode, void (*)(BridgeNode*)> bridge_{nullptr, queen_raft_free};
  BridgeStatus status_{};
};

// Converts a message of raft-rs to a RaftMessage, without its entries. Its kind must not be
// kBridgeSnapshotKind.
RaftMessage from_bridge(const BridgeMessage& message);

}  // namespace queen::replica
