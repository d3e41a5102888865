// The kinds of use beside plain messages: what of them a history has.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "sim/workloads/admin.h"
#include "sim/workloads/cold_reads.h"
#include "sim/workloads/dead_letters.h"
#include "sim/workloads/kv.h"
#include "sim/workloads/locks.h"
#include "sim/workloads/recreate.h"
#include "sim/workloads/streams.h"
#include "sim/workloads/timers.h"
#include "sim/workloads/transactions.h"

namespace queen::sim {

struct StatePlans {
  std::optional<ColdReadsPlan> cold_reads;
  std::optional<DeskPlan> desk;
  std::optional<KeysPlan> keys;
  std::optional<LettersPlan> letters;
  std::optional<LocksPlan> locks;
  std::optional<RecreatePlan> reborn;
  std::optional<StreamsPlan> streams;
  std::optional<TimersPlan> timers;
  std::optional<TransactionsPlan> transactions;
  bool any() const { return keys || letters || locks || reborn || timers || transactions; }
  bool any_rare() const { return cold_reads || desk || streams; }
};

// Each from dice of its own.
StatePlans draw_state_plans(std::uint64_t seed, bool small, bool encrypted);
void make_state_workloads(Scene& scene, const StatePlans& plans,
                          std::vector<std::unique_ptr<Workload>>& workloads);

}  // namespace queen::sim
