// The receiving side of snapshots: requests the chunks, stages them, and has the result verified.
#pragma once

#include <map>
#include <memory>
#include <optional>

#include "replica/raft/snapshot/file_tree.h"
#include "replica/raft/snapshot/snapshot_format.h"
#include "replica/raft/snapshot/snapshots.h"
#include "replica/raft/snapshot/staging_writer.h"

namespace queen::replica {

// Use it on the executor of `parts`, which must outlive it.
class SnapshotReceiver {
 public:
  using Done = UniqueFunction<void(Result<StagedSnapshot>)>;

  explicit SnapshotReceiver(Snapshots::Parts& parts) : parts_(parts) {}

  // As Snapshots::fetch().
  void fetch(NodeId from, const SnapshotOffer& offer, Done done);
  void discard(const StagedSnapshot& staged);

  // Takes a chunk or a failure. Ignores those that belong to no running fetch.
  void on_response(NodeId from, SnapshotMessage message);

 private:
  struct Fetch {
    NodeId from;
    SnapshotOffer offer;
    StagedSnapshot staged;
    std::string directory;
    std::optional<StagingWriter> writer;   // set while chunks are expected
    std::uint64_t next_chunk = 0;          // the next one to write
    std::map<std::uint64_t, Chunk> early;  // received ahead of next_chunk
    // Ticks are counted instead of time, so that a slow local disk is not mistaken for a silent sender.
    std::uint32_t idle_ticks = 0;    // since the last new chunk
    std::uint32_t waited_ticks = 0;  // since the last chunk or repeated request
    std::uint32_t retry_ticks = 0;   // to wait before a request is repeated
    Done done;
  };

  Status begin_staging();
  void request(std::uint64_t chunk_number);
  void schedule_tick();
  void tick();
  void on_chunk(std::uint64_t number, Chunk&& chunk);
  Status write_chunk(const Chunk& chunk);
  void verify();
  Status sync_and_count(const TreeEntry& entry);
  void finish(Status status);
  void fail(Error error);

  Snapshots::Parts& parts_;
  std::unique_ptr<Fetch> fetch_;  // null while none is running
};

}  // namespace queen::replica
