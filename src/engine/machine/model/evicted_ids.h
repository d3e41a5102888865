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

// A deduplication lookup on disk: asks for the partition's earliest message at or after `since_us` whose
// transaction id has the hash `hash`.
struct IdLookup {
  Pid pid;
  std::uint64_t queue_id = 0;
  Hash128 hash;
  std::int64_t since_us = 0;
};
struct IdAnswer {
  std::int64_t since_us = 0, until_us = 0;  // messages created in [since_us, until_us) were searched
  std::optional<std::uint64_t> offset;
  std::int64_t created_at = 0;  // when the duplicate that was found at `offset` was pushed
};
using IdAnswers = std::map<std::pair<Pid, Hash128>, IdAnswer>;

// An approximate in-memory filter over the transaction ids that were evicted from memory while still in the
// deduplication window. It makes a lookup on disk unnecessary for most new ids.
class EvictedIdFilter {
 public:
  virtual ~EvictedIdFilter() = default;
  // Appends to `out` the index of each 16-byte transaction id hash in `hashes` that may belong to a message
  // of the partition created before `before_us`. False positives are possible. Thread-safe; does not wait for
  // the disk.
  virtual void select(Pid pid, BytesView hashes, std::int64_t before_us,
                      std::vector<std::uint32_t>& out) const = 0;
};

}  // namespace queen::machine
