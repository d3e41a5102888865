// Ranges of offsets, used to work out which records are in no object.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

namespace queen::sink {

// Both ends are inclusive.
struct OffsetRange {
  std::string partition;
  std::uint64_t from = 0, to = 0;
  // A time span, in µs, that distinguishes incarnations of a partition. It covers the records' timestamps if
  // they were read, or the partition's creation to its last write if they were lost.
  std::int64_t ts_min = 0, ts_max = INT64_MAX;
  bool overlaps_in_time(const OffsetRange& other) const {
    return ts_min <= other.ts_max && other.ts_min <= ts_max;
  }
  std::uint64_t count() const { return to - from + 1; }
  // Compares the offsets only.
  bool operator==(const OffsetRange& other) const {
    return partition == other.partition && from == other.from && to == other.to;
  }
};
using OffsetRanges = std::vector<OffsetRange>;

// Takes the erased offsets out of a range, and returns false if none are left. May be empty.
using TrimErased = std::function<bool(OffsetRange&)>;

// Offsets that have left the log, and that an earlier run may have committed or skipped.
struct RemovedRange {
  OffsetRange range;
  // Offsets below this one may have left the log before the queue was mirrored.
  std::uint64_t mirrored_from = 0;
  bool after_checkpoint = false;  // no window up to the restored checkpoint has any of them
};

std::uint64_t count_of(const OffsetRanges& ranges);
// Extends the last range if `offset` follows it, otherwise starts a new one.
void append_offset(OffsetRanges& ranges, std::string_view partition, std::uint64_t offset, std::int64_t ts);
void append_ranges(OffsetRanges& ranges, const OffsetRanges& more);
// The offsets of `ranges` that are not in `removed`, in the order of `ranges`. Neither needs to be sorted.
OffsetRanges subtract(const OffsetRanges& ranges, const OffsetRanges& removed);

}  // namespace queen::sink
