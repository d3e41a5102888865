// The log writes that are not yet durable, and the messages that wait for them.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "replica/raft/consensus/message.h"

namespace queen::replica {

// Delays Raft messages until the log writes before them are durable. Writes are identified by ascending
// numbers from 1. Not thread-safe.
class PendingWrites {
 public:
  // The most messages that may wait for log writes. Beyond that the oldest is dropped, which is safe because
  // Raft tolerates lost messages.
  static constexpr std::size_t kHeldMessagesMax = 4096;
  enum class Truncates : bool { no, yes };

  void start(std::uint64_t number, Truncates truncates);
  // Records that the log writes up to `number` are durable. start() must have been called for `number`.
  void finish(std::uint64_t number);
  bool empty() const { return finished_ == started_; }
  // Returns whether a write that replaces entries is still pending.
  bool truncating() const { return finished_ < last_truncation_; }

  // Keeps `message` until all writes started so far are durable.
  void hold(RaftMessage message);
  // Removes and returns the oldest waiting message, if the log writes that it waited for are durable.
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
