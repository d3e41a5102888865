// A sparse, in-memory map from entry indexes to positions in one record file.
#pragma once

#include <algorithm>
#include <cstdint>
#include <iterator>
#include <vector>

#include "base/invariant.h"
#include "qlog/format/record.h"

namespace queen::qlog::detail {

// A sparse map from entry indexes (seqs) to byte positions in one log file. Uses 16 bytes for every
// kStrideBytes of the file. Not thread-safe.
class SeqPoints {
 public:
  static constexpr std::uint64_t kStrideBytes = 64ULL << 10;

  // Notes that a record starts at `position`, and that no earlier record has an entry index above
  // `seq_before`. Call in file order.
  void add(std::uint64_t position, std::uint64_t seq_before) {
    const std::uint64_t last = points_.empty() ? kFileHeaderBytes : points_.back().position;
    INVARIANT(position >= last, "a record at byte {} follows one at {}", position, last);
    if (position >= last + kStrideBytes) points_.push_back({position, seq_before});
  }

  // Returns a byte position from which to scan for entry index `seq`: the start of a record at or before the
  // first one whose index is `seq` or above.
  std::uint64_t position_before(std::uint64_t seq) const {
    const auto after = std::ranges::lower_bound(points_, seq, {}, &Point::seq_before);
    return after == points_.begin() ? kFileHeaderBytes : std::prev(after)->position;
  }

  // Forgets the recorded positions from byte `end` on, when the log file is truncated there.
  void truncate(std::uint64_t end) {
    std::erase_if(points_, [&](const Point& point) { return point.position >= end; });
  }

  std::size_t memory_bytes() const { return sizeof *this + points_.capacity() * sizeof(Point); }

 private:
  struct Point {
    std::uint64_t position = 0, seq_before = 0;
  };
  std::vector<Point> points_;
};

}  // namespace queen::qlog::detail
