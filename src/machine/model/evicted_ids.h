// Deduplication against append rows that were evicted to save memory while still inside the window
// (docs/internals/deduplication.md). The planner does no I/O: a command that may repeat such an id has no
// effect and returns IdLookups. The caller searches its index and submits the command again with IdAnswers.
// Timestamps are µs since the epoch.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/hash.h"
#include "base/ids.h"

namespace queen::machine {

// Older builds assume that every row inside the window is in memory, and would miss duplicates.
inline constexpr std::uint32_t kEvictionDataVersion = 9;

// One step of evicting the append rows created before `before_us`, in every partition.
struct EvictRowsCommand {
  static constexpr std::uint32_t kRowsMax = 16'384;
  std::int64_t before_us = 0;
  std::uint32_t rows_max = 0;  // 1..kRowsMax; limits the rows evicted, and also the partitions examined
  std::uint64_t from_pid = 0;  // from the previous step's outcome
};
struct EvictRowsOutcome {
  bool held = false;                         // a delay or window buffer needs some of the rows, which stay
  std::optional<std::uint64_t> resume_from;  // from_pid of the next step
};

// Asks for the partition's earliest message at or after `since_us` that has the hash.
struct IdLookup {
  Pid pid;
  std::uint64_t queue_id = 0;
  Hash128 hash;
  std::int64_t since_us = 0;
};
struct IdAnswer {
  std::int64_t since_us = 0, until_us = 0;  // messages created in [since_us, until_us) were searched
  std::optional<std::uint64_t> offset;
  std::int64_t created_at = 0;  // of the message at `offset`
};
using IdAnswers = std::map<std::pair<Pid, Hash128>, IdAnswer>;

// Rules out most lookups, from memory.
class EvictedIdFilter {
 public:
  virtual ~EvictedIdFilter() = default;
  // Appends to `out` the index of each 16-byte hash that a message of the partition created before
  // `before_us` may have. It may include others. Thread-safe; does not wait for the disk.
  virtual void select(Pid pid, BytesView hashes, std::int64_t before_us,
                      std::vector<std::uint32_t>& out) const = 0;
};

}  // namespace queen::machine
