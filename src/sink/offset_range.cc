#include "sink/offset_range.h"

#include <algorithm>
#include <map>

namespace queen::sink {

std::uint64_t count_of(const OffsetRanges& ranges) {
  std::uint64_t sum = 0;
  for (const OffsetRange& range : ranges) sum += range.count();
  return sum;
}

void append_offset(OffsetRanges& ranges, std::string_view partition, std::uint64_t offset) {
  if (!ranges.empty() && ranges.back().to + 1 == offset && ranges.back().partition == partition) {
    ranges.back().to = offset;
  } else {
    ranges.push_back({std::string(partition), offset, offset});
  }
}

void append_ranges(OffsetRanges& ranges, const OffsetRanges& more) {
  ranges.insert(ranges.end(), more.begin(), more.end());
}

OffsetRanges subtract(const OffsetRanges& ranges, const OffsetRanges& removed) {
  std::map<std::string_view, std::multimap<std::uint64_t, std::uint64_t>> sorted;
  for (const OffsetRange& range : removed) sorted[range.partition].emplace(range.from, range.to);
  OffsetRanges out;
  for (const OffsetRange& range : ranges) {
    std::uint64_t next = range.from;
    for (const auto& [from, to] : sorted[range.partition]) {
      if (to < next || from > range.to) continue;
      if (from > next) out.push_back({range.partition, next, from - 1});
      next = to + 1;
    }
    if (next <= range.to) out.push_back({range.partition, next, range.to});
  }
  return out;
}

OffsetRanges offsets_after(const OffsetRanges& ranges, const OffsetRanges& known) {
  std::map<std::string_view, std::uint64_t> highest;
  for (const OffsetRange& range : known)
    highest[range.partition] = std::max(highest[range.partition], range.to);
  OffsetRanges out;
  for (const OffsetRange& range : ranges) {
    const auto found = highest.find(range.partition);
    if (found == highest.end() || found->second >= range.to) continue;
    out.push_back({range.partition, std::max(range.from, found->second + 1), range.to});
  }
  return out;
}

}  // namespace queen::sink
