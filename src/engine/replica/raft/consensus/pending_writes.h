// The log writes that are not yet durable, and the messages that wait for them.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "replica/raft/consensus/message.h"

namespace queen::replica {

// Writes are identified by ascending numbers from 1. Not thread-safe.
class PendingWrites {
 public:
  // When more messages are held, the oldest is dropped. That is safe, because Raft tolerates lost messages.
  static constexpr std::size_t kHeldMessagesMax = 4096;
  enum class Truncates : bool { no, yes };

  void start(std::uint64_t number, Truncates truncates);
  // The writes up to `number`, which has been started, are durable.
  void finish(std::uint64_t number);
  bool empty() const { return finished_ == started_; }
  // Returns whether a write that replaces entries is still pending.
  bool truncating() const { return finished_ < last_truncation_; }

  // Keeps `message` until all writes started so far are durable.
  void hold(RaftMessage message);
  // Returns the oldest message if it no longer has to wait.
  std::optional<RaftMessage> release();

 private:
  struct Held {
    std::uint64_t write;
    RaftMessage message;
  };
  std::uint64_t started_ = 0, finished_ = 0, last_truncation_ = 0;
  std::deque<Held> held_;
};

}  // namespace queen::replica
