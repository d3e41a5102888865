// A nested planning cycle for all-or-nothing commands. Its effects are invisible to the parent until
// commit(). Destroying it without commit() leaves no effects, rows, allocated ids or deduplication entries.
#pragma once

#include <utility>

#include "machine/plan/cycle.h"
#include "store/overlay.h"

namespace queen::machine::detail {

class TentativeCycle {
 public:
  // `parent` must outlive this object and must not change before commit().
  explicit TentativeCycle(Cycle& parent)
      : parent_(parent),
        rows_(parent.view),
        log_(parent.log),
        cycle_{.view = rows_,
               .store = parent.store,
               .bounds = parent.bounds,
               .now = parent.now,
               .index = parent.index,
               .commands = parent.commands,
               .log = log_,
               .dedup = parent.dedup,
               .hints = hints_,
               .push = parent.push,
               .entry = entry_,
               .pops_by_group = {},
               .mode = CycleMode::tentative,
               .partition_created_min = parent.partition_created_min,
               .budget = parent.budget,
               .node_started_at = parent.node_started_at} {}
  TentativeCycle(const TentativeCycle&) = delete;
  TentativeCycle& operator=(const TentativeCycle&) = delete;

  Cycle& cycle() { return cycle_; }

  // Accepts the changes that were planned on trial, and adds them to the real log entry. Call at most once.
  // They are executed again there, because some stored values depend on a change's position in its entry.
  void commit() {
    INVARIANT(parent_.entry.effects.size() == parent_effects_, "the parent had {} effects, and now has {}",
              parent_effects_, parent_.entry.effects.size());
    if (parent_.reject(std::move(cycle_.rejection))) return;
    for (Effect& effect : entry_.effects) parent_.emit(std::move(effect));
    parent_.log = log_;
    parent_.hints.merge_rates(hints_);
  }

 private:
  Cycle& parent_;
  const std::size_t parent_effects_ = parent_.entry.effects.size();
  store::Overlay rows_;
  LogState log_;
  PopHints hints_;
  Entry entry_;
  Cycle cycle_;
};

}  // namespace queen::machine::detail
