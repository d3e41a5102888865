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

// A filter in memory over the evicted ids. It makes a lookup on disk unnecessary for most new ids.
class EvictedIdFilter {
 public:
  virtual ~EvictedIdFilter() = default;
  // Appends to `out` the index of each 16-byte hash that a message of the partition created before
  // `before_us` may have. It may include others. Thread-safe; does not wait for the disk.
  virtual void select(Pid pid, BytesView hashes, std::int64_t before_us,
                      std::vector<std::uint32_t>& out) const = 0;
};

}  // namespace queen::machine
