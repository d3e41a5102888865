// The sending side of snapshots: prepares one per node and responds to requests for its chunks.
#pragma once

#include <map>
#include <memory>

#include "replica/raft/snapshot/chunked_files.h"
#include "replica/raft/snapshot/snapshots.h"

namespace queen::replica {

// Use it on the executor of `parts`, which must outlive it.
class SnapshotSender {
 public:
  explicit SnapshotSender(Snapshots::Parts& parts) : parts_(parts) {}

  // As in Snapshots.
  void prepare(NodeId to, EntryIndex index_min, UniqueFunction<void(Result<SnapshotOffer>)> done);
  void release(NodeId to);

  void on_request(NodeId from, std::uint64_t snapshot_id, std::uint64_t chunk_number);

 private:
  struct Outgoing {
    NodeId to;
    SnapshotOffer offer;
    ChunkedFiles files;
    UniqueFunction<void(Result<SnapshotOffer>)> done;
    bool ready = false;
  };
  // Shared with the tasks that prepare it, which continue after release().
  using OutgoingPtr = std::shared_ptr<Outgoing>;

  void on_created(const OutgoingPtr& outgoing, const Result<SnapshotStorage::Position>& position);
  void finish_preparing(const OutgoingPtr& outgoing, Status status);
  void remove_files(const Outgoing& outgoing);

  Snapshots::Parts& parts_;
  std::map<NodeId, OutgoingPtr> outgoing_;
};

}  // namespace queen::replica
