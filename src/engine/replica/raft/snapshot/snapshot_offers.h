// Decides when snapshots are made, offered and loaded. The class Snapshots transfers their bytes; snapshots.h
// describes the whole procedure.
#pragma once

#include <functional>
#include <map>
#include <optional>

#include "replica/raft/context.h"

namespace queen::replica {

class SnapshotOffers {
 public:
  // Called on the Raft thread.
  struct Events {
    // A snapshot for a member could not be made or loaded.
    std::function<void()> on_failed;
    // A snapshot that this node still needs has been fetched, or does not fit on its volume.
    std::function<void(const SnapshotOffer&)> on_staged;
    std::function<void(const SnapshotOffer&)> on_no_space;
  };
  // The references outlive it.
  SnapshotOffers(RaftContext& context, Snapshots& snapshots, Events events)
      : context_(context), snapshots_(snapshots), events_(std::move(events)) {}

  // On the leader. See ConsensusHost::snapshot_for() and offer_snapshot().
  EntryIndex index_for(NodeId to);
  void offer(NodeId to);
  // `from` has requested a chunk.
  void on_progress(NodeId from);
  void on_failed(NodeId from, const SnapshotFailed& failed);
  // Prepares the snapshots that were asked for, and releases those that are no longer needed.
  void tick();
  // Returns the highest index that may be purged. A member is silent while it restarts to load its snapshot,
  // and then needs the entries after it.
  EntryIndex purge_limit() const;
  std::uint64_t offered() const { return offered_; }

  // On a follower.
  void on_offer(NodeId from, const SnapshotOffer& offer);
  bool loading() const { return loading_; }

 private:
  struct Target {
    std::int64_t wanted_us = 0;    // when raft-rs last asked for a snapshot for this member
    std::int64_t progress_us = 0;  // when the offer was made, or a chunk was last requested
    std::int64_t retry_us = 0;
    int failures = 0;
    bool preparing = false;
    bool begun_with_space = false;   // every voter had space when the snapshot was begun
    std::uint64_t directory_id = 0;  // of the member when its snapshot was begun; 0 = not begun
    std::optional<SnapshotOffer> offer;
  };
  void retry_later(Target& target);
  bool obsolete(NodeId to, const Target& target) const;
  bool takes_too_much_room(NodeId to, const Target& target) const;
  void prepare(NodeId to);
  void on_prepared(NodeId to, const Result<SnapshotOffer>& offer);
  bool needs(const SnapshotOffer& offer) const;
  void on_fetched(NodeId from, const SnapshotOffer& offer, const Status& status);

  RaftContext& context_;
  Snapshots& snapshots_;
  const Events events_;
  std::map<NodeId, Target> targets_;
  std::uint64_t offered_ = 0;
  bool loading_ = false;
  std::int64_t next_fetch_us_ = 0;
};

}  // namespace queen::replica
