// Chooses the synced ranges of a log to evict from the page cache.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>

#include "disk/disk.h"

namespace queen::qlog::detail {

// Tracks one log. The distance from the tail is measured across file boundaries. Not thread-safe.
class DropBehind {
 public:
  struct Range {
    std::uint32_t file_id = 0;
    std::uint64_t offset = 0, bytes = 0;
  };

  // Records that `file_id` is synced up to byte `end`.
  void synced(std::uint32_t file_id, std::uint64_t end);
  // Removes and returns the next range more than `distance` bytes before the tail, or an empty range.
  Range take(std::uint64_t distance);

 private:
  struct Part {
    std::uint32_t file_id = 0;
    std::uint64_t dropped = 0;  // end of the evicted prefix
    std::uint64_t synced = 0;
  };
  std::deque<Part> parts_;  // oldest first
  std::uint64_t kept_ = 0;  // bytes synced and not dropped, in all parts
};

}  // namespace queen::qlog::detail
