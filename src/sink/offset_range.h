// Ranges of offsets, used to work out which records are in no object.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace queen::sink {

// Both ends are inclusive.
struct OffsetRange {
  std::string partition;
  std::uint64_t from = 0, to = 0;
  std::uint64_t count() const { return to - from + 1; }
  bool operator==(const OffsetRange&) const = default;
};
using OffsetRanges = std::vector<OffsetRange>;

std::uint64_t count_of(const OffsetRanges& ranges);
// Extends the last range if `offset` follows it, otherwise starts a new one.
void append_offset(OffsetRanges& ranges, std::string_view partition, std::uint64_t offset);
void append_ranges(OffsetRanges& ranges, const OffsetRanges& more);
// The offsets of `ranges` that are not in `removed`, in the order of `ranges`. Neither needs to be sorted.
OffsetRanges subtract(const OffsetRanges& ranges, const OffsetRanges& removed);
// The offsets of `ranges` above all that `known` has of their partition; none for a partition that it lacks.
OffsetRanges offsets_after(const OffsetRanges& ranges, const OffsetRanges& known);

}  // namespace queen::sink
