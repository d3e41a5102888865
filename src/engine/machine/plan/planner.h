// The planner turns commands into effects and outcomes. It reads the applied state, the entries planned but
// not yet applied, and `wall_us`. It uses no I/O, clock or randomness.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "machine/bounds.h"
#include "machine/model/commands.h"
#include "machine/model/effects.h"
#include "store/store.h"

namespace queen::machine {

// What one call of Planner::plan() may use. The defaults limit nothing.
struct StepLimits {
  // Once the outcomes total this (see result_bytes()), a command with a large one gets memory_pressure.
  std::uint64_t result_bytes_max = UINT64_MAX;
  // No command is begun after this many rows have been read and written.
  std::uint64_t work_max = UINT64_MAX;
  std::size_t groups_max = SIZE_MAX;  // of a queue; a further one gets too_many_groups
  // The memory that the node has left, and the limit of a tenant's account, or 0 if it has none. See
  // machine/plan/command_budget.h.
  std::int64_t free_bytes = INT64_MAX;
  std::function<std::int64_t(std::string_view tenant)> tenant_bytes_max = nullptr;
  // What this node holds for a tenant besides its rows. It counts in the account.
  std::function<std::int64_t(std::string_view tenant)> held_bytes = nullptr;
  // Wall time. Older data may be from a disk snapshot; see DerivedMessages in machine/model/erasures.h.
  std::int64_t node_started_at_us = 0;
};

struct PlannedCycle {
  std::optional<Entry> entry;  // nullopt if no command had an effect
  // In command order. The commands after them were not planned, because of StepLimits::work_max.
  std::vector<Outcome> outcomes;
  std::vector<std::uint64_t> work;  // the rows that each of those commands read and wrote
};

// Executes one effect deterministically. Errors: corrupt, if the effect contradicts the rows.
Status run_effect(store::View& view, const Effect& effect, EntryIndex index, std::uint32_t ordinal,
                  std::int64_t now_us);

// One instance per leader. Not thread-safe. plan() takes the store's read lock.
class Planner {
 public:
  // Leaves room for framing within the 256 MiB of a log record.
  static constexpr std::size_t kEffectBytesMax = 192U << 20;

  // `effect_bytes_max` bounds one entry's encoded effects and recorded outcomes, without message payloads.
  // `bounds` and `filter` outlive the planner. Without a filter, every id that may have been evicted needs a
  // lookup.
  explicit Planner(const store::Store& store, const Bounds& bounds = kDefaultBounds,
                   std::size_t effect_bytes_max = kEffectBytesMax, const EvictedIdFilter* filter = nullptr);
  ~Planner();

  // Plans `commands` in order into one entry with index `index`. Later calls see its effects, unless reset()
  // is called. The entry's timestamp is at least `wall_us` and above every earlier entry and message
  // timestamp.
  // The caller must withhold the outcomes until the entry is applied or, if there is no entry, until all
  // earlier entries are, because the outcomes may depend on them.
  // A command that apply or the log would reject leaves no effect; its outcome has the code name_too_long,
  // too_large, retry or internal. So does one that needs a data version above the cluster's (retry), and one
  // whose outcome has `id_lookups`, and one that exceeds `limits`.
  PlannedCycle plan(std::span<const Command* const> commands, EntryIndex index, std::int64_t wall_us,
                    const StepLimits& limits = {});

  // Drops the overlay rows of entries up to `index`, which must have been applied.
  void applied(EntryIndex index);
  // Discards everything planned but not applied. Call it when a proposed entry is lost.
  void reset();

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace queen::machine
