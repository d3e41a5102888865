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

// Says that recovery has removed the end of the log. It stays set until the node again has every entry that
// it may have acknowledged. See doubt.h.
struct Doubt {
  std::uint64_t term = 0;  // no removed entry had a later term; 0 = the node is not in doubt
  EntryIndex synced;       // the entries up to here are known to have been synced
  bool operator==(const Doubt&) const = default;
};

// What must be durable before the node acts on it.
struct HardState {
  std::uint64_t term = 0;
  NodeId vote;
  EntryIndex membership_commit;  // the last membership entry that this node has acted on
  Doubt doubt = {};
  bool operator==(const HardState&) const = default;
};

// The entries from `first` up to the next run have this term.
struct TermRun {
  EntryIndex first;
  std::uint64_t term = 0;
};

// The log as found at startup. Everything is 0 or empty on a node without data.
struct RecoveredLog {
  HardState state;
  EntryIndex purged;      // entries up to here cannot be sent to other nodes; at most `checkpoint`
  EntryIndex checkpoint;  // entries up to here are known to be committed
  EntryIndex last;
  std::vector<TermRun> terms;           // ascending; cover `purged` to `last`
  Membership membership;                // as of `checkpoint`
  std::vector<Membership> memberships;  // of the membership entries above `checkpoint`, ascending
};

// Returns an error of kind corrupt if the parts of `log` contradict each other.
Status check_recovered_log(const RecoveredLog& log);

// Carries out what Consensus decides. Called only from flush(), and must not call back into Consensus, except
// for its const methods in send(), replicate(), offer_snapshot(), on_membership() and on_read_confirmed().
class ConsensusHost {
 public:
  virtual ~ConsensusHost() = default;
  // Makes `state` durable before it returns. Returns false if that fails, and Consensus then does nothing
  // more.
  virtual bool save(const HardState& state) = 0;
  // Returns a new entry without effects, with which a leader begins its term.
  virtual EntryPtr make_blank(EntryIndex index, std::uint64_t term) = 0;
  // Writes consecutive entries, replacing those from the first one's index on. Writes are numbered in
  // ascending order. The host reports with persisted() when they are durable.
  virtual void write(std::uint64_t number, std::vector<EntryPtr> entries) = 0;
  // Sends any message but an append.
  virtual void send(const RaftMessage& message) = 0;
  // Sends `append`, which has no entries yet, with the `count` entries after append.index. The host may split
  // it into several appends, and must not send it once this node no longer leads in its term.
  virtual void replicate(const RaftMessage& append, std::uint64_t count) = 0;
  // `to` needs entries that were purged. Returns the index of a snapshot for it, or 0 if none is ready yet.
  virtual EntryIndex snapshot_for(NodeId to) = 0;
  // Offers `to` the snapshot that snapshot_for() has returned. Called repeatedly until `to` has loaded it.
  virtual void offer_snapshot(NodeId to) = 0;
  // A membership entry is committed and now in force.
  virtual void on_membership(const Membership& membership) = 0;
  // A majority has confirmed this node's leadership for `round` and all earlier ones.
  virtual void on_read_confirmed(std::uint64_t round) = 0;
};

// Use it on one thread. Call flush() after one or more of the other non-const methods; none of them calls the
// host, except that snapshot_for() may be called by any.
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

  // Call every kTickUs. Missed ticks must not be made up for.
  void tick();
  enum class Received : std::uint8_t {
    ok,            // processed, or ignored as the protocol requires
    lost_entries,  // the leader knows that this node had entries that it no longer has
    contradicted,  // the leader has another entry in place of a committed one; the node must stop
  };
  Received receive(const RaftMessage& message);
  // Appends entries that have the current term and the next indexes. Returns false, and appends nothing,
  // unless this node leads and is not transferring leadership. A membership entry must be alone and change at
  // most one member; it is refused while another is uncommitted or no entry of this term is committed.
  bool propose(const std::vector<EntryPtr>& entries);
  // The writes up to `number` are durable.
  void persisted(std::uint64_t number);
  // Starts a round of heartbeats for on_read_confirmed(). Rounds must ascend from 1. Nothing is reported if
  // this node does not lead, has not committed an entry of its term, or loses its role first.
  void read_round(std::uint64_t round);
  // Transfers leadership to a voter once it has the whole log. It is abandoned after one election timeout.
  void transfer_to(NodeId voter);
  void step_down();
  // While set, this node neither campaigns nor votes, as if it had no data.
  void set_abstains(bool abstains);
  // What the repair of this node's tail has found. See repair/tail_repair.h.
  struct Tail {
    bool pending = false;           // while the repair runs, votes in doubt are neither sent nor counted
    std::uint64_t synced_term = 0;  // of the entry Doubt::synced; 0 = unknown
    EntryIndex end = {};            // the doubt ends once this entry is durable with `end_term`
    std::uint64_t end_term = 0;     // 0 = it is unknown where the log ended before the cut
  };
  void set_tail(const Tail& tail);
  // Appends entries that tail repair has restored, without a leader and without acknowledging them. The
  // result must be a prefix of the log that the leader of the last entry's term had. Returns false, and does
  // nothing, if this node leads or the entries cannot follow its last entry. Updates status().last.
  bool restore(std::vector<EntryPtr> entries);
  // Messages to `member` were lost.
  void unreachable(NodeId member);
  // Entries up to `index`, which must not exceed status().durable_commit, can no longer be sent.
  void purge(EntryIndex index);
  // Processes everything that has happened since the last call.
  void flush();

  struct Status {
    std::uint64_t term = 0;
    NodeId leader;  // 0 = unknown
    bool leads = false, transferring = false, in_doubt = false;
    EntryIndex last, commit, purged;
    EntryIndex durable;         // entries up to here are durable on this node
    EntryIndex durable_commit;  // entries up to here are also committed, and may be applied
  };
  // The result is up to date after flush(), and during calls to the host.
  Status status() const;
  const Membership& membership() const;       // the one in force
  const Membership& last_membership() const;  // the last one in the log, committed or not
  // Returns 0 if `index` is below status().purged or above status().last.
  std::uint64_t term_at(EntryIndex index) const;
  // On the leader, returns the last entry known to be durable on `member`.
  EntryIndex matched(NodeId member) const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace queen::replica
