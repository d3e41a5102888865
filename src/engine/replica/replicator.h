// The interface that orders entries and makes them durable. local/ implements it for one node, raft/ for a
// cluster.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "base/async/executor.h"
#include "base/log.h"
#include "base/result.h"
#include "base/unique_function.h"
#include "replica/cluster.h"
#include "replica/log_entry.h"

namespace queen::replica {

// A period in which this node may propose entries. It begins when the node leads and has applied its whole
// log, and ends when the node loses leadership, transfers it or changes the membership.
struct Epoch {
  std::uint64_t number = 0;  // identifies the period of leadership; never repeats within a process
  std::uint64_t term = 0;
};

// The callbacks from the replicator to the broker. They run on the replicator's threads and must not block
// for long.
struct Events {
  // Delivers each entry once, in index order, when it is committed and durable on this node.
  std::function<void(std::vector<EntryPtr>)> on_committed;
  // Called, only on a node without Raft, when the entries from `first` on were not written and never will be.
  // The cause is `full` (no disk space) or `busy` (no file descriptors during shutdown). The broker must
  // discard them and call accept_loss().
  std::function<void(EntryIndex first, Error cause)> on_lost;
  // Called once if a write or fsync fails. The node accepts no more writes.
  std::function<void(Error cause)> on_stopped;

  // This callback and the following ones occur only with Raft; a node without Raft is always in epoch 0.
  // Called when a period in which this node may propose entries (an epoch) begins or, with nullopt, ends. The
  // entries of an ended epoch may still commit. An entry has committed if on_committed delivers an entry of
  // the same term at its index.
  std::function<void(std::optional<Epoch>)> on_epoch;
  // Called when the known leader or its term, as Cluster::leader() returns them, has changed.
  std::function<void()> on_leader;
  // Called with a message that another node sent with Cluster::send(). Returning an error closes the
  // connection.
  std::function<Status(NodeId from, BytesView message)> on_message;
  // Called when a log write has found the volume full. The write is retried until there is space.
  std::function<void()> on_volume_full;
};

// Orders log entries and makes them durable. Thread-safe, except where noted.
class Replicator {
 public:
  virtual ~Replicator() = default;
  // Starts the replicator, which may call the callbacks in Events from now on.
  virtual void start() {}
  // Gives the entry the next index and the term of `epoch`, and queues it without waiting for the disk. Call
  // it only on the apply thread. Errors: unavailable (the period of leadership `epoch` has ended, or the node
  // has stopped), full (on_lost was called, and accept_loss() not yet).
  virtual Result<EntryIndex> propose(std::shared_ptr<LogEntry> entry, Epoch epoch) = 0;
  // Confirms that the entries reported by on_lost were discarded. Their indexes are then reused.
  virtual void accept_loss() {}
  // Returns the index that the next propose() will assign, unless this node stops accepting proposals first.
  virtual EntryIndex next_index() const = 0;
  // Reports that the broker has applied the entries up to `index`, so that on_committed can deliver more.
  virtual void applied(EntryIndex /*index*/) {}
  // Confirms that no other node had become the leader when it was called (ReadIndex; Ongaro, "Consensus:
  // Bridging Theory and Practice", section 6.4). Errors: unavailable (this node does not lead in `term`).
  virtual void confirm_leadership(std::uint64_t /*term*/, UniqueFunction<void(Status)> done) { done({}); }

  virtual Role role() const = 0;
  virtual std::uint64_t term() const = 0;
  virtual EntryIndex committed() const = 0;
  // Returns the index up to which this node's log entries may be deleted, because no other node needs them.
  // Never decreases.
  virtual EntryIndex purged() const { return EntryIndex{UINT64_MAX}; }
  // Returns the latest wall time (µs) that a new entry may carry, judged by the clocks of a majority. It
  // limits the effect of a leader whose clock runs ahead.
  virtual std::int64_t clock_limit_us() const { return INT64_MAX; }
  // Returns true while this node leads and no majority of the voters is below its disk limit.
  virtual bool majority_lacks_space() const { return false; }
  // Returns the interface to the cluster, or null on a node without Raft.
  virtual Cluster* cluster() { return nullptr; }

  // Call it during shutdown, when this node has finished its client requests. Blocks, for 5 s at most, while
  // other nodes that are stopping at the same time still need a majority to finish theirs.
  virtual void wait_for_draining_peers() {}
  // Stops taking part in the cluster after the local broker has failed, so that another node can lead.
  virtual void abandon() {}
  // Prepares for shutdown: a write that lacks file descriptors is retried for two more seconds, then reported
  // through on_lost with Errc::busy.
  virtual void stop_waiting() = 0;
  // Rejects new proposals and blocks until the queued writes are synced. Idempotent.
  virtual void stop() = 0;
};

// A replicator's dependencies, which must outlive it. Stop the executors after Replicator::stop() and before
// the replicator is destroyed.
struct Host {
  qlog::QueueLogs& logs;
  EntryIndex next_index;  // the first index after the recovered log
  Executor& writer;
  Executor& syncer;
  Events events;
  Logger log;
};
using Factory = std::function<std::unique_ptr<Replicator>(Host)>;

}  // namespace queen::replica
