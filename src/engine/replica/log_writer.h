// Pipelined group commit: the writer thread writes the queued entries as one group and passes it to the
// syncer thread, so that each group is written while the previous one is synced.
#pragma once

#include <deque>
#include <functional>
#include <vector>

#include "base/async/executor.h"
#include "base/log.h"
#include "base/mutex.h"
#include "replica/log_entry.h"

namespace queen::replica {

// Limits of one group commit.
struct GroupLimits {
  std::size_t entries_max = 4096;
  std::uint64_t bytes_max = 4ULL << 20;
};

// Writes and syncs log entries in the background. Thread-safe; no callback runs under its lock.
class LogWriter {
 public:
  struct Events {
    // Called on the thread that runs fsync, with entries that have become durable. Every entry is reported,
    // in the order of append().
    std::function<void(std::vector<EntryPtr>)> on_durable;
    // On the writer thread: the entries from `first` on could not be written, for lack of disk space (full)
    // or file descriptors (busy). They are tried again after a pause, unless the callback calls discard().
    std::function<void(EntryIndex first, const Error& cause)> on_blocked;
    // Called when a write or fsync has failed. Nothing more is written.
    std::function<void(Error cause)> on_failed;
  };
  // The dependencies of a LogWriter, which must outlive it. Stop the executors after LogWriter::stop() and
  // before the LogWriter is destroyed.
  struct Parts {
    qlog::QueueLogs& logs;
    EntryIndex last;  // the last entry in the logs
    Executor& writer;
    Executor& syncer;
    Logger log;
  };
  LogWriter(Parts parts, GroupLimits limits, Events events);

  // Queues an entry. If its index is already in use, the log is first truncated there.
  void append(EntryPtr entry);
  // Drops the entries that wait to be written. Call it only from the on_blocked callback.
  void discard();
  bool failed() const;
  // Blocks until the queued entries are durable or discarded. Idempotent.
  void stop();

 private:
  struct Group {
    std::vector<EntryPtr> entries;
    qlog::WrittenGroup written;
  };
  std::vector<EntryPtr> take_group() REQUIRES(mutex_);
  using Schedule = void (Executor::*)(Executor::Work);
  void wake_writer(Schedule schedule = &Executor::defer) REQUIRES(mutex_);
  void wake_syncer() REQUIRES(mutex_);
  void write_group();
  Result<qlog::WrittenGroup> write(const std::vector<EntryPtr>& entries, EntryIndex last);
  void retry_later(std::vector<EntryPtr> entries, const Error& cause);
  void sync_group();
  void make_durable(Group group);
  void report(std::vector<EntryPtr> entries);
  void fail(std::string why);

  Parts parts_;
  const GroupLimits limits_;
  const Events events_;
  mutable Mutex mutex_;
  std::deque<EntryPtr> waiting_ GUARDED_BY(mutex_);
  std::deque<Group> to_sync_ GUARDED_BY(mutex_);  // batches of entries that are written but not yet synced
  EntryIndex written_ GUARDED_BY(mutex_);
  bool failed_ GUARDED_BY(mutex_) = false, stopped_ GUARDED_BY(mutex_) = false;
  // Whether a task that writes entries, or one that syncs them, is running or scheduled.
  bool writing_ GUARDED_BY(mutex_) = false, syncing_ GUARDED_BY(mutex_) = false;

  struct Totals {
    std::uint64_t groups = 0, entries = 0, messages = 0, syncs = 0;
  } totals_;  // statistics that stop() logs; updated only on the syncer thread
};

}  // namespace queen::replica
