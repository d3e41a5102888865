// Restores the entries that recovery has cut from this node's log, from the records that are intact on any
// member. It runs only while there is no leader, because a leader has all committed entries and sends them.
// Until it has heard every voter, Consensus neither casts nor counts a vote that is in doubt. See "Tail
// repair" in docs/internals/cluster.md.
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
  // The references outlive it.
  struct Parts {
    RaftContext& context;
    const PeerTracker& peers;
    Executor& loader;  // may block on the disk; stopped before this object is destroyed
    TailReader reader;
    std::optional<qlog::KeptCut> cut;  // the cut of this start, if it is the only cause of the node's doubt
  };
  explicit TailRepair(Parts parts);

  // Call it after a flush.
  void tick(const Doubt& doubt);
  void on_response(NodeId from, const TailResponse& response);
  // Call it before every write to the log, with the last entry. Restored entries only continue the log, so
  // this node goes on serving its records while it writes them, which on a full volume may take long.
  void on_write(EntryId last) {
    if (last != restored_) version_ = 0;
  }
  // Notes that another member is repairing its tail, and returns TailResponse::version, or 0 while this node
  // has a leader or is writing its entries. Thread-safe.
  std::uint64_t on_asked();

  // Returns the first entry that this node had synced and that no voter could restore, or 0.
  EntryIndex lost() const { return lost_; }
  // Returns true while restored entries are not durable.
  bool writing() const;
  // While votes in doubt wait for the repair, returns what it is doing, for an operator.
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
    std::int64_t patient_until_us = 0;  // then it does what it can without the silent members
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
  EntryId restored_;       // the last entry that this object has appended
  std::uint64_t last_id_;  // of requests and versions; starts at random, so that processes differ
  std::atomic<std::uint64_t> version_{0};
  std::atomic<bool> asked_{false};
};

}  // namespace queen::replica
