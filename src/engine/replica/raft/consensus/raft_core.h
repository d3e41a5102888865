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
  // `log` must pass check_recovered_log(). Applies what it shows to be committed.
  explicit LogIndex(const RecoveredLog& log);

  EntryIndex purged() const { return purged_; }
  // Entries up to here are committed and durable, and their memberships have taken effect.
  EntryIndex applied() const { return applied_; }
  EntryIndex last() const { return last_; }
  // Returns 0 if `index` is below purged() or above last().
  std::uint64_t term_at(EntryIndex index) const;
  // The membership as of applied().
  const Membership& membership() const { return membership_; }
  // Returns false for an applied entry.
  bool is_unapplied_membership(EntryIndex index) const;
  // Returns the index of the first membership entry above applied(), or 0 if there is none.
  EntryIndex next_membership() const;
  const Membership& last_membership() const;  // applied or not
  // Returns the stamp for the records of an entry above applied().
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
  std::deque<Membership> unapplied_;  // ascending
};

// Methods without a comment are described in bridge.h. They check nothing, which is the task of Consensus.
// RaftCore uses only two methods of the host: make_blank() in take_ready(), and snapshot_for() in any
// non-const method. Not thread-safe.
class RaftCore {
 public:
  enum class MayCampaign : bool { no, yes };
  struct Ready : BridgeReady {
    std::vector<EntryPtr> entries;  // to write
    bool truncates = false;         // `entries` replace some of an earlier Ready or of the recovered log
  };

  // `log` must pass check_recovered_log(). `host` must outlive it.
  RaftCore(const Consensus::Config& config, const RecoveredLog& log, ConsensusHost& host);
  RaftCore(const RaftCore&) = delete;
  RaftCore& operator=(const RaftCore&) = delete;

  const BridgeStatus& status() const { return status_; }
  bool leads() const { return status_.role == BridgeRole::leader; }
  const LogIndex& log() const { return log_; }
  // Returns whether the next Ready has entries.
  bool has_unwritten() const { return !unwritten_.empty(); }
  EntryIndex matched(NodeId member) const { return {queen_raft_matched(bridge_.get(), member.value)}; }

  void tick(MayCampaign may_campaign);
  void step(const RaftMessage& message);
  bool propose(const std::vector<EntryPtr>& entries);
  std::optional<Ready> take_ready();
  // The entries of the Readys up to `number` are durable.
  void persisted(std::uint64_t number) { call(queen_raft_persisted, number); }
  // The entries of all Readys are durable.
  void all_persisted() { persisted(last_ready_); }
  // Advances log().applied() and puts the membership as of `index` in force. What a member with a new
  // data directory has acknowledged is forgotten.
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
  // Reads the library's status. Call it after every call that may change the library's state.
  void refresh();
  BridgeStorage storage();
  void append(const EntryPtr& entry);
  void truncate(EntryIndex first);

  ConsensusHost& host_;
  SeededRandom random_;
  LogIndex log_;
  // The entries at the end of `log_` that have not been in a Ready yet. Null stands for the blank entry of a
  // new leader.
  std::vector<EntryPtr> unwritten_;
  EntryIndex written_;  // the last entry that was passed to the host for writing
  std::uint64_t last_ready_ = 0;
  std::unique_ptr<BridgeNode, void (*)(BridgeNode*)> bridge_{nullptr, queen_raft_free};
  BridgeStatus status_{};
};

// Returns `message` without its entries. It must not be of kBridgeSnapshotKind.
RaftMessage from_bridge(const BridgeMessage& message);

}  // namespace queen::replica
