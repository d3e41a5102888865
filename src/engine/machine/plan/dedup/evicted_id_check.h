// Finds the duplicates of messages whose rows were evicted inside the window (machine/model/evicted_ids.h).
#pragma once

#include <utility>
#include <vector>

#include "machine/model/evicted_ids.h"
#include "machine/plan/dedup/dedup_index.h"

namespace queen::machine {

// Finds pushes that duplicate a message whose transaction id has been evicted from memory. Not thread-safe;
// used only by the planner.
class EvictedIdCheck {
 public:
  // `filter` tells which transaction ids cannot be among the evicted ones, and must outlive this object. If
  // it is null, every id may be.
  explicit EvictedIdCheck(const EvictedIdFilter* filter) : filter_(filter) {}

  // Checks pushed transaction ids against the old ones that are kept only on disk. `answers` has the results
  // of the disk lookups so far; for each duplicate that they show, the original's offset goes into `offsets`.
  // Ids that still need a lookup are saved for take_lookups().
  void find(const IdQuery& query, const IdAnswers& answers, FoundOffsets& offsets);
  // Returns and forgets the transaction ids that must be looked up on disk. If there are any, find() may have
  // missed duplicates, so the command must be undone and retried with the results.
  std::vector<IdLookup> take_lookups() { return std::exchange(lookups_, {}); }

 private:
  const EvictedIdFilter* filter_;
  std::vector<std::uint32_t> selected_;
  std::vector<IdLookup> lookups_;
};

}  // namespace queen::machine
