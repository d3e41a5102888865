// The interface that assigns log indexes to entries and makes them durable. local/ implements it for one
// node.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/async/executor.h"
#include "base/ids.h"
#include "base/log.h"
#include "base/result.h"
#include "base/unique_function.h"
#include "qlog/queue_logs.h"
#include "replica/role.h"

namespace queen::replica {

// A proposed entry and its message records, shared by the log writer and apply.
struct Proposal {
  EntryIndex index;  // assigned by propose()
  std::int64_t now_us = 0;
  Bytes entry;  // payload-free encoding
  std::vector<qlog::MessageToWrite> messages;
  std::vector<LogId> touched;                       // ascending
  std::vector<std::shared_ptr<const Bytes>> owned;  // payloads compressed after planning
  std::shared_ptr<const void> decoded;  // the decoded `entry`, for on_committed; owns the data of `messages`
  std::uint64_t bytes = 0;              // for batching
};

struct Committed {
  EntryIndex index;
  std::uint64_t term = 0;
  std::shared_ptr<Proposal> proposal;
};

// Callbacks to the owner. They run on the replicator's threads and must not block for long.
struct Events {
  // Delivers each entry once, in index order, when it is committed and durable on this node.
  std::function<void(std::vector<Committed>)> on_committed;
  // The entries from `first` on were not written and never will be. The cause is `full` (no disk space) or
  // `busy` (no file descriptors during shutdown). The owner must discard them and call accept_loss().
  std::function<void(EntryIndex first, Error cause)> on_lost;
  // Called once if a write or fsync fails. The node accepts no more writes.
  std::function<void(Error cause)> on_stopped;
};

class Replicator {
 public:
  virtual ~Replicator() = default;
  // Queues an entry and returns its index, without waiting for the disk. Call it only on the planner thread.
  // Errors: unavailable (not the leader, or stopped), full (accept_loss() has not been called after a loss).
  virtual Result<EntryIndex> propose(std::shared_ptr<Proposal> proposal) = 0;
  // Confirms that the entries reported by on_lost were discarded. Their indexes are then reused.
  virtual void accept_loss() = 0;
  // Returns the index that the next propose() will assign.
  virtual EntryIndex next_index() const = 0;
  virtual Role role() const = 0;
  virtual std::uint64_t term() const = 0;
  virtual EntryIndex committed() const = 0;
  // Calls `done` once this node has committed everything that was committed anywhere when it was called.
  virtual void barrier(UniqueFunction<void(Status)> done) = 0;
  struct Member {
    std::uint64_t id = 0;
    std::string address;
    bool voter = true;
  };
  virtual std::vector<Member> members() const = 0;
  // Prepares for shutdown: a write that lacks file descriptors is retried for two more seconds, then reported
  // through on_lost with Errc::busy. Thread-safe.
  virtual void stop_waiting() = 0;
  // Rejects new proposals and blocks until the queued ones are written and synced. Idempotent.
  virtual void stop() = 0;
};

// A replicator's dependencies. The references outlive it, and the executors are stopped between its stop()
// and its destruction.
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
