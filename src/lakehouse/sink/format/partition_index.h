// The partition index says when each partition was written, and so which files to open for its offsets. It
// names no file, so rewrites leave it valid. Bytes: docs/formats/partition-index.md. No I/O.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "base/time_span.h"

namespace queen::sink {

// Consecutive offsets of one partition.
struct Extent {
  std::uint64_t hash = 0;  // partition_hash()
  TimeSpan times{0, 0};
  std::uint64_t first = 0, last = 0;
  std::uint64_t slice = 0;  // see PartitionIndex; 0 for a lost range, whose time is the partition's creation
  auto operator<=>(const Extent&) const = default;
};
using Extents = std::vector<Extent>;

// Part of a SHA-256, so that a producer cannot choose a name that collides with another's.
std::uint64_t partition_hash(std::string_view name);

// Sorts the extents, removes duplicates, and joins those that continue each other within a slice.
void normalize(Extents& extents);

// A node of a trie over the hashes. New extents enter at level 0, and move down when a node is full.
struct IndexSegment {
  static constexpr bool kAllRequired = true;
  static constexpr std::uint32_t kLevelMax = 10;
  std::uint32_t level = 0;
  std::uint64_t prefix = 0;
  std::string key = {};
  std::int64_t max_ts = 0;
  std::vector<std::uint64_t> block_ends = {};  // in bytes; the blocks divide its hashes evenly

  static std::uint64_t prefix_of(std::uint64_t hash, std::uint32_t at_level);
  // Checks a segment that was read from the bucket. The methods below require a valid one.
  bool valid() const;
  bool covers(std::uint64_t hash) const { return prefix_of(hash, level) == prefix; }
  std::size_t block_of(std::uint64_t hash) const;
  std::uint64_t block_start(std::size_t block) const { return block == 0 ? 0 : block_ends[block - 1]; }
  std::uint64_t block_bytes(std::size_t block) const { return block_ends[block] - block_start(block); }
  bool operator==(const IndexSegment&) const = default;
};
BOOST_DESCRIBE_STRUCT(IndexSegment, (), (level, prefix, key, max_ts, block_ends))

struct PartitionIndex {
  static constexpr bool kAllRequired = true;
  std::int64_t before = 0;             // µs; the index has all older records
  std::vector<TimeSpan> skipped = {};  // times that are not indexed, because a file was unreadable
  // A slice is a run of files that is cheap to search: of one hour, and about one merged file.
  std::uint64_t slice = 1, slice_bytes = 0;
  std::vector<IndexSegment> segments = {};
  bool operator==(const PartitionIndex&) const = default;
};
BOOST_DESCRIBE_STRUCT(PartitionIndex, (), (before, skipped, slice, slice_bytes, segments))

inline constexpr std::size_t kSegmentExtentsMax = 1 << 18;

// Returns the object, and sets `max_ts` and `block_ends`. `extents` are normalized, and `segment` covers
// them.
Bytes encode_segment(std::span<const Extent> extents, IndexSegment& segment);
// Appends the extents of an untrusted block to `out`. Errors: corrupt, also above kSegmentExtentsMax in
// `out`.
Status decode_block(BytesView block, Extents& out);

}  // namespace queen::sink
