// The Raft state machine of one replica: raft-rs, and the rules that it leaves to its caller. It does no I/O
// and reads no clock. See Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", and
// docs/internals/cluster.md.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "base/result.h"
#include "replica/raft/consensus/message.h"

namespace queen::replica {

inline constexpr std::int64_t kTickUs = 10'000;

// Records that crash recovery has truncated this node's log, so the node may lack entries that it had
// acknowledged (it is "in doubt"). It stays set until the node has all such entries again. See doubt.h.
struct Doubt {
  // An upper bound on the terms of the entries that recovery truncated; 0 if no entries may be missing.
  std::uint64_t term = 0;
  // The last entry that is known to have been on disk (fsynced) before recovery truncated the log.
  EntryIndex synced;
  bool operator==(const Doubt&) const = default;
};

// The Raft state that must be saved on disk before the node acts on it.
struct HardState {
  std::uint64_t term = 0;
  NodeId vote;
  EntryIndex membership_commit;  // the last membership entry that this node has put into effect
  Doubt doubt = {};
  bool operator==(const HardState&) const = default;
};

// A range of log entries with the same term. It begins at `first`, and ends where the next TermRun begins.
struct TermRun {
  EntryIndex first;
  std::uint64_t term = 0;
};

// The log as found at startup. Everything is 0 or empty on a node without data.
struct RecoveredLog {
  HardState state;
  // Entries up to this index may be gone from the disk, and cannot be sent to other nodes. At most
  // `checkpoint`.
  EntryIndex purged;
  EntryIndex checkpoint;  // entries up to here are known to be committed
  EntryIndex last;
  std::vector<TermRun> terms;  // The terms of the entries from `purged` to `last`, in ascending order.
  Membership membership;       // the membership in force at the entry `checkpoint`
  // The memberships that the entries after `checkpoint` set, in log order.
  std::vector<Membership> memberships;
};

// Returns an error of kind corrupt if the parts of `log` contradict each other.
Status check_recovered_log(const RecoveredLog& log);

// The interface through which the Raft state machine (Consensus) writes to disk and sends messages. Called
// only from Consensus::flush(). It must not call back into Consensus, except for const methods from send(),
// replicate(), offer_snapshot(), on_membership() and on_read_confirmed().
class ConsensusHost {
 public:
  virtual ~ConsensusHost() = default;
  // Makes `state` durable before it returns. Returns false if that fails, and Consensus then does nothing
  // more.
  virtual bool save(const HardState& state) = 0;
  // Returns a new entry without effects, with which a leader begins its term.
  virtual EntryPtr make_blank(EntryIndex index, std::uint64_t term) = 0;
  // Starts to write consecutive entries, replacing any existing entries from the first one's index on.
  // `number` increases with each write; pass it to Consensus::persisted() when the entries are durable.
  virtual void write(std::uint64_t number, std::vector<EntryPtr> entries) = 0;
  // Sends any message but an append.
  virtual void send(const RaftMessage& message) = 0;
  // Sends `append`, which has no entries yet, with the `count` entries after append.index. The host may split
  // it into several appends, and must not send it once this node no longer leads in its term.
  virtual void replicate(const RaftMessage& append, std::uint64_t count) = 0;
  // Called when the member `to` needs entries that were purged from the log. Returns the last index of a
  // snapshot for that member, or 0 if none is ready yet.
  virtual EntryIndex snapshot_for(NodeId to) = 0;
  // Offers `to` the snapshot that snapshot_for() has returned. Called repeatedly until `to` has loaded it.
  virtual void offer_snapshot(NodeId to) = 0;
  // Called when a membership entry is committed and has taken effect.
  virtual void on_membership(const Membership& membership) = 0;
  // Called when a majority has confirmed this node's leadership in the heartbeat round `round` (see
  // read_round()), which also covers all earlier rounds.
  virtual void on_read_confirmed(std::uint64_t round) = 0;
};

// The Raft state machine. Use it on one thread. Its non-const methods only change state in memory: call
// flush() afterwards, which makes the calls to ConsensusHost. The exception is snapshot_for(), which any of
// them may call.
class Consensus {
 public:
  struct Config {
    NodeId self;
    std::uint32_t election_ticks = 100, heartbeat_ticks = 10;  // election_ticks > heartbeat_ticks > 0
    std::uint64_t seed = 1;  // for the random election timeouts; must differ in each process
  };
  // `log` must pass check_recovered_log(), and its entries must be durable. `host` must outlive it. The only
  // voter of a cluster campaigns at the first flush().
  Consensus(Config config, const RecoveredLog& log, ConsensusHost& host);
  ~Consensus();

  // Advances the election and heartbeat timers. Call it every kTickUs, and make no extra calls for missed
  // ticks.
  void tick();
  enum class Received : std::uint8_t {
    ok,            // the Raft message was processed, or ignored as the protocol requires
    lost_entries,  // this node lacks entries that it had acknowledged to the leader
    contradicted,  // the leader has another entry in place of a committed one; the node must stop
  };
  Received receive(const RaftMessage& message);
  // Appends entries that have the current term and the next indexes. Returns false, and appends nothing,
  // unless this node leads and is not transferring leadership. A membership entry must be alone and change at
  // most one member; it is refused while another is uncommitted or no entry of this term is committed.
  bool propose(const std::vector<EntryPtr>& entries);
  // Reports that the log writes up to `number`, as numbered by ConsensusHost::write(), are durable.
  void persisted(std::uint64_t number);
  // Starts a round of heartbeats that confirms this node's leadership for linearizable reads;
  // on_read_confirmed() reports success. Rounds must ascend from 1. Nothing is reported if this node does not
  // lead, has not committed an entry of its term, or loses its role first.
  void read_round(std::uint64_t round);
  // Transfers leadership to a voter once it has the whole log. It is abandoned after one election timeout.
  void transfer_to(NodeId voter);
  void step_down();
  // While `abstains` is true, this node neither starts elections nor votes in them.
  void set_abstains(bool abstains);
  // The state of the repair that restores the entries that recovery has truncated from this node's log. See
  // repair/tail_repair.h.
  struct Tail {
    // True until every voter has answered this node's request for the log entries that it lost. Meanwhile
    // this node neither sends nor counts votes that come from a node that may have lost entries.
    bool pending = false;
    // The term of the last entry that is known to have been synced before the truncation (Doubt::synced); 0 =
    // unknown.
    std::uint64_t synced_term = 0;
    // The index at which the log ended before recovery truncated it. Once the node again has a durable entry
    // there with the term `end_term`, it has recovered all that it lost.
    EntryIndex end = {};
    // The term of the log's last entry before recovery truncated it; 0 if that entry is unknown.
    std::uint64_t end_term = 0;
  };
  void set_tail(const Tail& tail);
  // Appends entries that a repair has rebuilt from the members' damaged logs. This needs no leader and
  // acknowledges nothing. The resulting log must be a prefix of the log of the leader of the last entry's
  // term. Returns false, and does nothing, if this node leads or the entries cannot follow its last entry.
  // Updates status().last.
  bool restore(std::vector<EntryPtr> entries);
  // Reports that messages to `member` were lost.
  void unreachable(NodeId member);
  // Drops the log's prefix up to `index`, so that those entries are no longer sent to other nodes. `index`
  // must not exceed status().durable_commit.
  void purge(EntryIndex index);
  // Carries out, through ConsensusHost, the saves, log writes and sends that have become due since the last
  // call.
  void flush();

  struct Status {
    std::uint64_t term = 0;
    NodeId leader;  // 0 if no leader is known
    bool leads = false, transferring = false, in_doubt = false;
    EntryIndex last, commit, purged;
    EntryIndex durable;  // entries up to here are durable on this node
    // Entries up to this index are both committed and durable on this node, and may be applied.
    EntryIndex durable_commit;
  };
  // Returns the term, the role and the log indexes. They are up to date only after flush(), and during calls
  // to ConsensusHost.
  Status status() const;
  const Membership& membership() const;  // Returns the membership that is in force.
  // Returns the last membership in the log, whether or not it is committed.
  const Membership& last_membership() const;
  // Returns 0 if `index` is below status().purged or above status().last.
  std::uint64_t term_at(EntryIndex index) const;
  // On the leader, returns the last entry known to be durable on `member`.
  EntryIndex matched(NodeId member) const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace queen::replica
