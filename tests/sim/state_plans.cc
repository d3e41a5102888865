#include "sim/state_plans.h"

namespace queen::sim {
namespace {

constexpr std::uint64_t kPercentSmall = 12, kPercentLarge = 40;
// For less commonly used features.
constexpr std::uint64_t kPercentRareSmall = 5, kPercentRareLarge = 15;

}  // namespace

StatePlans draw_state_plans(std::uint64_t seed, bool small, bool encrypted) {
  StatePlans out;
  const auto draw = [&](std::string_view name, auto& plan, auto drawn) {
    Rng rng(seed, name);
    if (rng.chance(small ? kPercentSmall : kPercentLarge)) plan = drawn(rng, small, encrypted);
  };
  const auto draw_rarely = [&](std::string_view name, auto& plan, auto drawn) {
    Rng rng(seed, name);
    if (rng.chance(small ? kPercentRareSmall : kPercentRareLarge)) plan = drawn(rng, small, encrypted);
  };
  // The names seed the random streams. Changing one changes the histories of recorded seeds.
  draw_rarely("attic", out.cold_reads, draw_cold_reads);
  draw_rarely("desk", out.admin, draw_admin);
  draw("keys", out.keys, draw_kv);
  draw("letters", out.dead_letters, draw_dead_letters);
  draw("locks", out.locks, draw_locks);
  draw("reborn", out.recreate, draw_recreate);
  draw_rarely("streams", out.streams, draw_streams);
  draw_rarely("tenant memory", out.tenant_memory, draw_tenant_memory);
  draw("timers", out.timers, draw_timers);
  draw("transactions", out.transactions, draw_transactions);
  return out;
}

void make_state_workloads(Harness& harness, const StatePlans& plans,
                          std::vector<std::unique_ptr<Workload>>& workloads) {
  if (plans.cold_reads) workloads.push_back(make_cold_reads(harness, *plans.cold_reads));
  if (plans.admin) workloads.push_back(make_admin(harness, *plans.admin));
  if (plans.controls) workloads.push_back(make_controls(harness, *plans.controls));
  if (plans.kafka) workloads.push_back(make_kafka(harness, *plans.kafka));
  if (plans.keys) workloads.push_back(make_kv(harness, *plans.keys));
  if (plans.dead_letters) workloads.push_back(make_dead_letters(harness, *plans.dead_letters));
  if (plans.locks) workloads.push_back(make_locks(harness, *plans.locks));
  if (plans.recreate) workloads.push_back(make_recreate(harness, *plans.recreate));
  if (plans.streams) workloads.push_back(make_streams(harness, *plans.streams));
  if (plans.tenant_memory) workloads.push_back(make_tenant_memory(harness, *plans.tenant_memory));
  if (plans.timers) workloads.push_back(make_timers(harness, *plans.timers));
  if (plans.transactions) workloads.push_back(make_transactions(harness, *plans.transactions));
}

}  // namespace queen::sim
