// Plans of the optional workloads that run beside the message workload.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "sim/workloads/admin.h"
#include "sim/workloads/cold_reads.h"
#include "sim/workloads/controls.h"
#include "sim/workloads/dead_letters.h"
#include "sim/workloads/kafka.h"
#include "sim/workloads/kv.h"
#include "sim/workloads/locks.h"
#include "sim/workloads/recreate.h"
#include "sim/workloads/streams.h"
#include "sim/workloads/tenant_memory.h"
#include "sim/workloads/timers.h"
#include "sim/workloads/transactions.h"

namespace queen::sim {

struct StatePlans {
  std::optional<ColdReadsPlan> cold_reads;
  std::optional<AdminPlan> admin;
  std::optional<ControlsPlan> controls;
  std::optional<KafkaPlan> kafka;
  std::optional<KvPlan> keys;
  std::optional<DeadLettersPlan> dead_letters;
  std::optional<LocksPlan> locks;
  std::optional<RecreatePlan> recreate;
  std::optional<StreamsPlan> streams;
  std::optional<TenantMemoryPlan> tenant_memory;
  std::optional<TimersPlan> timers;
  std::optional<TransactionsPlan> transactions;
  bool any() const { return keys || dead_letters || locks || recreate || timers || transactions; }
  bool any_rare() const { return cold_reads || admin || streams || tenant_memory; }
};

// Generates each plan from its own random stream.
StatePlans draw_state_plans(std::uint64_t seed, bool small, bool encrypted);
void make_state_workloads(Harness& harness, const StatePlans& plans,
                          std::vector<std::unique_ptr<Workload>>& workloads);

}  // namespace queen::sim
