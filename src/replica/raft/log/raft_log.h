// The contents of the Raft log: it writes entries to the queue logs, sends them to followers, delivers the
// committed ones to the owner, and purges those that no member needs.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <map>

#include "disk/disk.h"
#include "replica/log_writer.h"
#include "replica/raft/context.h"
#include "replica/raft/log/append_stream.h"
#include "replica/raft/peers/peer_tracker.h"

namespace queen::replica {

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
  // Purges at intervals. `limit` must not exceed the index of the last durable checkpoint.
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
  std::uint64_t blocked_writes_ = 0;  // writer thread
  std::atomic<std::uint64_t> applied_, purged_;
  std::atomic<bool> stopping_{false};
  LogWriter writer_;
};

}  // namespace queen::replica
