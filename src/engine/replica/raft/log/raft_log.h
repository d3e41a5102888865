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

  // Adds consecutive entries, replacing any cached entries at or above the index of the first.
  void append(std::span<const EntryPtr> entries);
  // Drops the oldest entries, but none above `up_to`, until at most `bytes_max` remain.
  void evict(EntryIndex up_to, std::uint64_t bytes_max);

  EntryIndex first() const { return first_; }
  const EntryPtr& at(EntryIndex index) const { return entries_[index.value - first_.value]; }
  // Returns an estimate of the memory that the cached entries take.
  std::uint64_t bytes() const { return bytes_; }

 private:
  std::deque<EntryPtr> entries_;
  EntryIndex first_;
  std::uint64_t bytes_ = 0;
};

// Reads the log in ascending order without blocking. Use it on the Raft thread.
class EntryReader {
 public:
  // Where an EntryReader gets entries. The referenced objects must outlive the reader and its disk reads.
  // Entries below cache.first() must be durable.
  struct Source {
    const EntryCache& cache;
    qlog::QueueLogs& logs;
    const Bounds& bounds;
    Executor& thread;  // the Raft thread
    Executor& loader;  // runs the reads of entries from the log files, and may block
    // Called when a disk read of the entries from `first` on has ended. If it failed with `busy`, the next
    // read() tries again.
    std::function<void(EntryIndex first, const Status&)> on_loaded;
  };
  explicit EntryReader(const Source& source) : source_(source) {}

  // Returns entries from `first` up to `last`, within `bytes_max` unless the first alone is larger. Returns
  // none if they must first be read from the disk: call it again after on_loaded.
  std::vector<EntryPtr> read(EntryIndex first, EntryIndex last, std::uint64_t bytes_max);

 private:
  void load(EntryIndex first, EntryIndex last);

  struct Loaded {
    std::deque<EntryPtr> entries;
    bool loading = false;
  };
  const Source& source_;
  // The entries that were read from the disk. A read in progress has a weak reference, because it may outlive
  // the reader.
  std::shared_ptr<Loaded> loaded_ = std::make_shared<Loaded>();
};

// Sends the log to one follower. raft-rs decides which entries the follower needs and limits them by count;
// this class fills in their contents and limits the bytes in flight.
// Valid for one term of leadership. Use it on the Raft thread.
class AppendStream {
 public:
  explicit AppendStream(const EntryReader::Source& source) : bounds_(source.bounds), reader_(source) {}

  // Queues the `count` entries after append.index for sending to the follower; see
  // ConsensusHost::replicate().
  void request(const RaftMessage& append, std::uint64_t count);
  // Returns the next append to send, or nullopt if there is none for now.
  std::optional<RaftMessage> next(const Consensus& consensus);
  // Records that the follower has acknowledged the entries up to `index`.
  void acknowledged(EntryIndex index);
  // Call it when appends to the follower were lost or rejected. Nothing more is sent until the next
  // request().
  void reset();

 private:
  struct Sent {
    std::uint64_t last = 0, bytes = 0;
  };
  std::uint64_t window_bytes() const { return probing_ ? 1 : bounds_.append_window_bytes.get(); }

  const Bounds& bounds_;
  EntryReader reader_;
  RaftMessage append_;  // the append message of the latest request(), without entries
  // Entries in [first_, next_) were sent, and those in [next_, end_) are still to be sent. All 0 after
  // reset().
  std::uint64_t first_ = 0, next_ = 0, end_ = 0;
  bool requested_ = false;  // true if no append has been sent since the latest request()
  bool probing_ = true;     // true until the follower confirms that its log matches the leader's
  std::deque<Sent> in_flight_;
  std::uint64_t in_flight_bytes_ = 0;
};

// Writes, replicates and purges the entries of one replica. Use it on the Raft thread; only set_applied(),
// applied(), purged() and stop() are thread-safe.
class RaftLog {
 public:
  // The dependencies of a RaftLog, which must outlive it.
  struct Parts {
    LogWriter::Parts writer;
    Executor& loader;  // runs the disk reads of entries, and the writes of raft/purged.json
    disk::Disk& disk;
    std::string directory;
    EntryIndex applied, purged;  // the last applied entry and the last purged entry at startup
  };
  // The callbacks of a RaftLog. All but on_volume_full are called on the Raft thread.
  struct Events {
    // Called when the log writes up to `number` are durable.
    std::function<void(std::uint64_t number)> on_durable;
    // Called when entries have been read from the disk, so that pump() can send or deliver them.
    std::function<void()> on_loaded;
    std::function<void(std::vector<EntryPtr>)> on_committed;
    std::function<void()> on_volume_full;
    std::function<void(Error)> on_failed;
  };
  RaftLog(RaftContext& context, const PeerTracker& peers, Parts parts, Events events);

  // These two functions implement ConsensusHost::write() and ConsensusHost::replicate().
  void write(std::uint64_t number, std::vector<EntryPtr> entries);
  void replicate(const RaftMessage& append, std::uint64_t count);
  // Updates the flow control of appends from a follower's response. Call it before Consensus receives the
  // response.
  void on_append_response(const RaftMessage& response);
  void on_unreachable(NodeId member);
  // Hands committed entries to the broker, sends appends to followers and trims the entry cache. Call it
  // after every Consensus::flush().
  void pump();
  // Drops the prefix of the Raft log that no member needs, at most once in two seconds and not beyond
  // `limit`. `limit` must not exceed the index of the last durable checkpoint.
  void purge(EntryIndex limit);

  void set_applied(EntryIndex index) { applied_.store(index.value, std::memory_order_release); }
  EntryIndex applied() const { return EntryIndex{applied_.load(std::memory_order_acquire)}; }
  // Returns the last index that is durably recorded as purged from the Raft log.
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
  // Counts the writes that lacked disk space or file descriptors. Used only on the writer thread.
  std::uint64_t blocked_writes_ = 0;
  std::atomic<std::uint64_t> applied_, purged_;
  std::atomic<bool> stopping_{false};
  LogWriter writer_;
};

}  // namespace queen::replica
