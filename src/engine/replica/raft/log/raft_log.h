// The contents of the Raft log: it writes entries to the queue logs, sends them to followers, delivers the
// committed ones to the owner, and purges those that no member needs.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <span>
#include <vector>

#include "base/async/executor.h"
#include "disk/disk.h"
#include "replica/bounds.h"
#include "replica/log_entry.h"
#include "replica/log_writer.h"
#include "replica/raft/consensus/consensus.h"
#include "replica/raft/context.h"
#include "replica/raft/peers/peer_tracker.h"

namespace queen::replica {

// The newest entries of the log, from first() to its end, in memory. Not thread-safe.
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
    const Bounds& bounds;
    Executor& thread;  // the Raft thread
    Executor& loader;  // may block on the disk
    // Called when a load that began at `first` has ended. If it failed with `busy`, the next read() tries
    // again.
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

// Sends the log to one follower. raft-rs decides which entries the follower needs and limits them by count;
// this class fills in their contents and limits the bytes in flight.
// Valid for one term of leadership. Use it on the Raft thread.
class AppendStream {
 public:
  explicit AppendStream(const EntryReader::Source& source) : bounds_(source.bounds), reader_(source) {}

  // See ConsensusHost::replicate().
  void request(const RaftMessage& append, std::uint64_t count);
  // Returns the next append to send, or nullopt if there is none for now.
  std::optional<RaftMessage> next(const Consensus& consensus);
  // The follower has the entries up to `index`.
  void acknowledged(EntryIndex index);
  // Appends were lost or rejected. Sends nothing until the next request().
  void reset();

 private:
  struct Sent {
    std::uint64_t last = 0, bytes = 0;
  };
  std::uint64_t window_bytes() const { return probing_ ? 1 : bounds_.append_window_bytes.get(); }

  const Bounds& bounds_;
  EntryReader reader_;
  RaftMessage append_;  // the latest request
  // Entries in [first_, next_) were sent, and those in [next_, end_) are still to be sent. All 0 after
  // reset().
  std::uint64_t first_ = 0, next_ = 0, end_ = 0;
  bool requested_ = false;  // no append was sent since the latest request
  bool probing_ = true;     // it is not yet known whether the follower's log matches
  std::deque<Sent> in_flight_;
  std::uint64_t in_flight_bytes_ = 0;
};

// set_applied(), applied(), purged() and stop() are thread-safe.
class RaftLog {
 public:
  // The references outlive it.
  struct Parts {
    LogWriter::Parts writer;
    Executor& loader;  // reads entries and saves the purge point
    disk::Disk& disk;
    std::string directory;
    EntryIndex applied, purged;  // at startup
  };
  // Called on the Raft thread, except for on_volume_full.
  struct Events {
    std::function<void(std::uint64_t number)> on_durable;  // see Consensus::persisted()
    std::function<void()> on_loaded;                       // pump() has more to do
    std::function<void(std::vector<EntryPtr>)> on_committed;
    std::function<void()> on_volume_full;
    std::function<void(Error)> on_failed;
  };
  RaftLog(RaftContext& context, const PeerTracker& peers, Parts parts, Events events);

  // See ConsensusHost.
  void write(std::uint64_t number, std::vector<EntryPtr> entries);
  void replicate(const RaftMessage& append, std::uint64_t count);
  // Call it before Consensus receives the response.
  void on_append_response(const RaftMessage& response);
  void on_unreachable(NodeId member);
  // Delivers committed entries, sends appends and trims the cache. Call it after every flush.
  void pump();
  // Advances the purge point, at most once in two seconds and not beyond `limit`, which must not exceed the
  // index of the last durable checkpoint.
  void purge(EntryIndex limit);

  void set_applied(EntryIndex index) { applied_.store(index.value, std::memory_order_release); }
  EntryIndex applied() const { return EntryIndex{applied_.load(std::memory_order_acquire)}; }
  // Returns the purge point that is durable.
  EntryIndex purged() const { return EntryIndex{purged_.load(std::memory_order_acquire)}; }
  std::uint64_t cache_bytes() const { return cache_.bytes(); }
  // Returns how long the oldest unfinished write has taken so far.
  std::int64_t write_delay_us() const;
  // True for a while after an entry that a follower needed could not be read.
  bool unreadable() const { return context_.now_us() < unreadable_until_us_; }

  // Blocks until the queued entries are durable, or cannot be written.
  void stop();

 private:
  struct Write {
    std::uint64_t number = 0;
    std::size_t entries_left = 0;
    std::int64_t started_us = 0;
  };
  struct Delivery {
    EntryIndex last;
    std::uint64_t bytes = 0;
  };
  LogWriter::Events writer_events();
  void on_written(std::size_t entries);
  void on_blocked(const Error& cause);
  void on_loaded(EntryIndex first, const Status& status);
  void deliver(EntryIndex commit);
  void send_appends(const Consensus::Status& status);

  RaftContext& context_;
  const PeerTracker& peers_;
  const Parts parts_;
  const Events events_;
  EntryCache cache_;
  const EntryReader::Source source_;
  std::deque<Write> writes_;

  EntryReader delivery_reader_{source_};
  EntryIndex delivered_;
  std::deque<Delivery> unapplied_;
  std::uint64_t unapplied_bytes_ = 0;

  std::map<NodeId, AppendStream> streams_;
  std::uint64_t streams_term_ = 0;
  std::int64_t unreadable_until_us_ = 0;

  std::int64_t next_purge_us_ = 0;
  std::uint64_t blocked_writes_ = 0;  // used only on the writer thread
  std::atomic<std::uint64_t> applied_, purged_;
  std::atomic<bool> stopping_{false};
  LogWriter writer_;
};

}  // namespace queen::replica
