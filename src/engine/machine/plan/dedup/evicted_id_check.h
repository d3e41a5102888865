// Finds the duplicates of messages whose rows were evicted inside the window (machine/model/evicted_ids.h).
#pragma once

#include <utility>
#include <vector>

#include "machine/model/evicted_ids.h"
#include "machine/plan/dedup/dedup_index.h"

namespace queen::machine {

// Not thread-safe; used only by the planner.
class EvictedIdCheck {
 public:
  // `filter` must outlive this object. If it is null, no id is ruled out.
  explicit EvictedIdCheck(const EvictedIdFilter* filter) : filter_(filter) {}

  // Sets the offset of each hash that `answers` shows to be a duplicate. For each hash that the filter cannot
  // rule out and that has no current answer, it records a lookup.
  void find(const IdQuery& query, const IdAnswers& answers, FoundOffsets& offsets);
  // Returns the lookups recorded since the last call. If there are any, the results of find() were
  // incomplete, and the command must be undone.
  std::vector<IdLookup> take_lookups() { return std::exchange(lookups_, {}); }

 private:
  const EvictedIdFilter* filter_;
  std::vector<std::uint32_t> selected_;
  std::vector<IdLookup> lookups_;
};

}  // namespace queen::machine
