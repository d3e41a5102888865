// Snapshots bring a replica up to date when the entries that it needs were purged. A snapshot is a store
// checkpoint and the log files that belong to it. Bytes: docs/formats/raft.md.
//
// A snapshot replaces all data of the receiver, takes long to transfer, and may be interrupted at any moment.
// A store from one replica with logs from another would be corrupt. The rule is that the receiver's data is
// not touched until a complete, verified and durable copy lies beside it, and that one file then decides:
//
//   leader                     receiver                                      after a crash
//   prepare() ── offer ──▶     fetch() into snapshots/recv-*                 old data
//             ◀─ requests      verify and sync the copy                      old data
//             ── chunks ─▶     halt; activate() writes snapshot.pending      the next start installs
//                              install_snapshot(), at the next start         it starts over
//                              remove snapshot.pending                       new data
//
// The installation links the staged files into place and does not move them, so it can be repeated until
// snapshot.pending is gone. The receiver asks for each chunk by number and repeats lost requests, so the
// sender keeps no state of a transfer.
//
// A download outlasts a failed link. When no chunk arrives it stalls: it keeps its files, and stops asking,
// because the network may only be holding the requests back, and each would cost a chunk later. The leader
// repeats its offer whenever the member responds, so the next offer of the same snapshot resumes the
// download.
//
// Replacing the log must not take back an acknowledgment. The receiver therefore ignores a snapshot whose
// last entry its log already has, checks that again after the transfer, and halts before it activates. If it
// kept running, it could acknowledge an entry that the installation then removes, and that the leader has
// counted towards a majority. The leader, for its part, does not purge the entries after a snapshot that it
// offers, or the receiver would need another at once. snapshot_offers.h makes these decisions.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "base/async/executor.h"
#include "base/crash_points.h"
#include "base/log.h"
#include "disk/disk.h"
#include "peer/node_id.h"
#include "replica/bounds.h"
#include "wire/fields.h"

namespace queen::replica {

struct SnapshotOffer {
  std::uint64_t id = 0;  // a random number that identifies the snapshot
  EntryIndex index;      // the last log entry that the snapshot includes
  std::uint64_t term = 0;
  std::uint64_t bytes = 0;
};
BOOST_DESCRIBE_STRUCT(SnapshotOffer, (), (id, index, term, bytes))

// Creates and checks the contents of snapshots. Called on the executor of Snapshots.
class SnapshotStorage {
 public:
  virtual ~SnapshotStorage() = default;
  struct Position {
    EntryIndex index;
    std::uint64_t term = 0;
  };
  // Fills the empty `directory` with store/ and qlog/ as of a checkpoint at or above `index_min`, which must
  // be committed. `done` runs on any thread. Errors: corrupt (this node has damage), full, unavailable.
  virtual void create(const std::string& directory, EntryIndex index_min,
                      UniqueFunction<void(Result<Position>)> done) = 0;
  // Checks that a node could start from the snapshot that was received in `directory`, and removes from its
  // logs the entries after `position`. Blocks, and syncs the files that it changes. Errors: corrupt, full,
  // unavailable.
  virtual Status verify(const std::string& directory, Position position) = 0;
};

// Transfers snapshots between nodes. Thread-safe; only activate() blocks. Callbacks run on Parts::executor.
class Snapshots {
 public:
  struct Parts {
    disk::Disk& disk;
    std::string directory;  // the data directory
    SnapshotStorage& storage;
    Executor& executor;  // may block on the disk; stopped before this object is destroyed
    Random& random;
    // Sends a message to another node, where Snapshots::on_message() receives it. Messages may be lost.
    std::function<bool(NodeId, BytesView)> send;
    Logger log;
    CrashPoints* crash_points = nullptr;
    // The rate limit for downloading a snapshot, which applies after the first few chunks; 0 = no limit.
    std::uint64_t fetch_bytes_per_s = 0;
    Bounds bounds = {};
  };
  static std::unique_ptr<Snapshots> make(Parts parts);
  virtual ~Snapshots() = default;

  // Creates a snapshot that `to` can fetch until release(). Replaces an earlier one for `to`. Errors: as
  // SnapshotStorage::create(), and not_found (released or replaced meanwhile).
  virtual void prepare(NodeId to, EntryIndex index_min, UniqueFunction<void(Result<SnapshotOffer>)> done) = 0;
  virtual void release(NodeId to) = 0;

  // Downloads and verifies a snapshot, one at a time. It is durable on success. After an error nothing of it
  // remains. There is no timeout: a stalled download waits for resume() or cancel(). Errors: busy (another is
  // running), corrupt, full, not_found (released), unavailable (cancelled, or a disk failed).
  virtual void fetch(NodeId from, SnapshotOffer offer, UniqueFunction<void(Status)> done) = 0;
  struct Stall {
    std::int64_t silent_us = 0;  // how long the download has waited for a new chunk
    std::uint64_t written_bytes = 0;
  };
  // Returns nullopt unless a download is running and has received no new chunk for 5 s.
  virtual std::optional<Stall> stall() const = 0;
  // Lets a stalled download ask once more for its next chunk. Call it whenever the sender shows that it can
  // be reached; the requests stay at least 4 s apart.
  virtual void resume() = 0;
  // Makes fetch() fail with `reason`. Has no effect once all chunks have arrived.
  virtual void cancel(std::string reason) = 0;
  // After a successful fetch(), makes the next start install the snapshot. Durable on return. Errors:
  // not_found (no snapshot has been downloaded). After any other error the next start may still install it,
  // so the node must stop.
  virtual Status activate() = 0;
  // After a successful fetch(): deletes the snapshot.
  virtual void discard() = 0;

  // Handles another node's request for a snapshot chunk, or its response to one. Errors: invalid (malformed).
  virtual Status on_message(NodeId from, BytesView message) = 0;
};

// Call at startup, with the data directory locked and before the store is opened. If Snapshots::activate()
// was called, replaces store/ and qlog/ with that snapshot and marks the Raft log as purged up to its index.
// Deletes what is left of other snapshots. After a crash the next call continues. Errors: corrupt,
// unavailable.
Status install_snapshot(disk::Disk& disk, const std::string& directory, Logger log,
                        CrashPoints* crash_points = nullptr);
// Deletes the leftover files of snapshots without installing any, for a node without Raft. Errors are logged.
void remove_snapshots(disk::Disk& disk, const std::string& directory, Logger log);

// For tools: returns the directory with the store/ and qlog/ of the snapshot that install_snapshot() would
// install, or nullopt if there is none. `directory` is the data directory. Errors: corrupt (the snapshot
// cannot be installed), unavailable.
Result<std::optional<std::string>> find_pending_snapshot(disk::Disk& disk, const std::string& directory);

}  // namespace queen::replica
