// Restores the entries that recovery has cut from this replica's log, from the records that are intact on any
// member. See "Tail repair" in docs/internals/cluster.md.
//
// If the end of every member's log is damaged, no member has all committed entries, although each record may
// be intact somewhere:
//
//   node 1   7  ?  9      Recovery cuts each log at its first damage, and keeps the cut bytes.
//   node 2   7  8  ?      Nobody has a log with entry 9, but from the cuts of all three, each can put
//   node 3   ?  8  9      entries 7 to 9 together again.
//
// A round reads this replica's own cuts, then fetches the records of the other members into a TailPool, and
// appends the entries that are complete. It runs only while there is no leader, because a leader has all
// committed entries and sends them.
//
// Appending is safe at any time: the result is a prefix of some leader's log, as after a delayed append, and
// nothing is removed or acknowledged. Voting is not safe until the repair has heard every voter. Node 1 could
// otherwise vote for node 2 above, and the committed entry 9 would be overwritten. Until then, Consensus
// therefore neither casts nor counts a vote that is in doubt.
#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <string>

#include "replica/raft/context.h"
#include "replica/raft/peers/peer_tracker.h"
#include "replica/raft/repair/tail_pool.h"
#include "replica/raft/repair/tail_reader.h"

namespace queen::replica {

// Use it on the Raft thread, except where noted.
class TailRepair {
 public:
  // The dependencies of a TailRepair, which must outlive it.
  struct Parts {
    RaftContext& context;
    const PeerTracker& peers;
    Executor& loader;  // may block on the disk; stopped before this object is destroyed
    TailReader reader;
    // Identifies the saved copy of the bytes that recovery truncated from the log when this process started.
    // Not set if the node may also lack entries from an earlier loss.
    std::optional<qlog::KeptCut> cut;
  };
  explicit TailRepair(Parts parts);

  // Advances the repair of the log's end while there is no leader. Call it every Raft tick, after
  // Consensus::flush().
  void tick(const Doubt& doubt);
  void on_response(NodeId from, const TailResponse& response);
  // Call it before every write to the log, with the write's last entry. A write may move records in the
  // files, so this node stops serving them to members that are repairing their logs. It goes on serving them
  // if its own repair makes the write, which only appends and may take long on a full volume.
  void on_write(EntryId last) {
    if (last != restored_) version_ = 0;
  }
  // Call it when another member asks for records to repair the end of its log. Returns a number for the
  // response that changes when this node's records may have moved, or 0 if this node must not respond because
  // it has a leader or is writing entries. Thread-safe.
  std::uint64_t on_asked();

  // Returns the index of the first log entry that this node had synced, then lost to damage, and could not
  // get back from any voter; 0 if there is none.
  EntryIndex lost() const { return lost_; }
  // Returns true while entries that the repair has appended to the log are not yet durable.
  bool writing() const;
  // Returns a text for the operator that says what the repair of the log's end is doing, or nullopt if it
  // does not delay elections.
  std::optional<std::string> progress() const;

 private:
  struct Download {
    std::uint64_t id = 0, version = 0;
    qlog::TailCursor from = {};
    std::int64_t repeat_us = 0;
    bool done = false;
  };
  struct Round {
    TailPool pool;
    std::uint64_t first_seq = 0;
    std::map<NodeId, Download> downloads = {};
    bool unused_records = false;
    // After this time, the repair of the damaged log goes on with the records that it has received, without
    // waiting for the members that have not responded.
    std::int64_t patient_until_us = 0;
  };
  bool is_enabled() const;
  EntryId last_entry() const;
  void advance(const Doubt& doubt);
  bool download_from(NodeId member);
  void read_own(const TailRequest& request);
  void restore(const Doubt& doubt, bool voters_responded);
  void append(EntryId goal);
  void report(const Doubt& doubt);

  Parts parts_;
  RaftContext& context_;
  std::optional<Round> round_;
  Consensus::Tail tail_{.pending = true};
  std::int64_t next_round_us_;
  bool reading_ = false, reported_ = false;
  EntryIndex lost_;
  EntryId restored_;  // the last entry that the repair has appended to the log
  // The counter that numbers this node's requests for log records, and the versions of the records that it
  // serves to others. It starts at random, so that numbers from before a restart are not reused.
  std::uint64_t last_id_;
  std::atomic<std::uint64_t> version_{0};
  std::atomic<bool> asked_{false};
};

}  // namespace queen::replica
