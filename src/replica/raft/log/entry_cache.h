// The newest entries of the log, in memory, and readers that load older ones from the disk.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <span>
#include <vector>

#include "base/async/executor.h"
#include "replica/log_entry.h"

namespace queen::replica {

// Holds the entries from first() to the end of the log. Not thread-safe.
class EntryCache {
 public:
  explicit EntryCache(EntryIndex last) : first_{last.value + 1} {}

  // Replaces the entries from the first one's index on.
  void append(std::span<const EntryPtr> entries);
  // Drops the oldest entries, but none above `up_to`, until at most `bytes_max` remain.
  void evict(EntryIndex up_to, std::uint64_t bytes_max);

  EntryIndex first() const { return first_; }
  const EntryPtr& at(EntryIndex index) const { return entries_[index.value - first_.value]; }
  // Estimates the memory in use.
  std::uint64_t bytes() const { return bytes_; }

 private:
  std::deque<EntryPtr> entries_;
  EntryIndex first_;
  std::uint64_t bytes_ = 0;
};

// Reads the log in ascending order without blocking. Use it on the Raft thread.
class EntryReader {
 public:
  // The references outlive the reader and its loads. Entries below cache.first() must be durable.
  struct Source {
    const EntryCache& cache;
    qlog::QueueLogs& logs;
    Executor& thread;  // the Raft thread
    Executor& loader;  // may block on the disk
    // A load that began at `first` has ended. After `busy`, it is tried again by the next read().
    std::function<void(EntryIndex first, const Status&)> on_loaded;
  };
  explicit EntryReader(const Source& source) : source_(source) {}

  // Returns entries from `first` up to `last`. Only a single entry may exceed `bytes_max`. Returns none if
  // they must first be loaded: call it again after on_loaded.
  std::vector<EntryPtr> read(EntryIndex first, EntryIndex last, std::uint64_t bytes_max);

 private:
  void load(EntryIndex first, EntryIndex last);

  struct Loaded {
    std::deque<EntryPtr> entries;
    bool loading = false;
  };
  const Source& source_;
  std::shared_ptr<Loaded> loaded_ = std::make_shared<Loaded>();  // a load may outlive the reader
};

}  // namespace queen::replica
