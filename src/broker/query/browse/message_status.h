// Derives the status of a partition's messages from its cursors and dead letters.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "broker/query/stats/partition_stats.h"

namespace queen::broker {

class MessageStatuses {
 public:
  // Takes the store's read lock. Keeps 8 bytes for each dead letter in the offsets `from`..`to`.
  MessageStatuses(const store::Store& store, Clock& clock, Pid pid, std::int64_t from, std::int64_t to);

  MessageStatus of(std::int64_t offset) const;
  // Returns the status according to the queue-mode cursor, or nullopt if there is none.
  std::optional<MessageStatus> in_queue_mode(std::int64_t offset) const;
  // Messages up to this offset are completed, except for dead letters.
  std::int64_t completed_to() const { return completed_to_; }
  // Returns when the last live lease ends. While there is one, all incomplete messages count as processing.
  std::optional<std::int64_t> leased_until() const { return leased_until_; }
  // Returns the dead-lettered offsets in the range, sorted and distinct.
  const std::vector<std::int64_t>& dead() const { return dead_; }
  bool is_dead(std::int64_t offset) const;
  const std::vector<CursorState>& cursors() const { return cursors_; }

 private:
  std::vector<CursorState> cursors_;
  std::int64_t completed_to_ = -1;
  std::optional<std::int64_t> leased_until_;
  std::vector<std::int64_t> dead_;
};

}  // namespace queen::broker
