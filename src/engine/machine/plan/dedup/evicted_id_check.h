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

  // Sets the offset of each queried transaction id that `answers`, the results of earlier lookups on disk,
  // show to be a duplicate. For each id that may have been evicted and has no current answer, it records a
  // lookup for take_lookups().
  void find(const IdQuery& query, const IdAnswers& answers, FoundOffsets& offsets);
  // Returns the transaction ids that find() has needed looked up on disk since the last call. If there are
  // any, the results of find() were incomplete, and the command must be undone.
  std::vector<IdLookup> take_lookups() { return std::exchange(lookups_, {}); }

 private:
  const EvictedIdFilter* filter_;
  std::vector<std::uint32_t> selected_;
  std::vector<IdLookup> lookups_;
};

}  // namespace queen::machine
