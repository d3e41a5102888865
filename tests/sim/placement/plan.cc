#include "sim/plan.h"

namespace queen::sim {
namespace {

PlacementPlan draw_placement(Rng& rng) {
  using enum PlacementPlan::Order;
  PlacementPlan out;
  out.groups = rng.chance(85) ? 2 : rng.pick<std::size_t>({3, 4});
  const std::uint64_t layout = rng.below(3);
  for (std::size_t i = 1; i < kStandbyNode; ++i)
    out.zones.push_back(layout == 0 ? "" : std::to_string(layout == 1 ? i % 3 : rng.below(3)));
  if (rng.chance(20)) out.zones.emplace_back("far");
  out.orders = {rng.pick({drain, drain_dead, drain_receiver}), rng.pick({drain, drain, drain_dead})};
  for (const auto order : {cancel_drain, empty})
    if (rng.chance(25)) out.orders.insert(out.orders.begin() + rng.between(0, 1), order);
  out.report_us = rng.pick({150 * kMsUs, 250 * kMsUs});
  return out;
}

// The faults are those of ordinary cluster histories that leave the disks and the clocks intact. The first
// is a crash, and the second a partition.
void draw_moving_faults(Rng& rng, HistoryPlan& plan) {
  using enum ClusterFault::Kind;
  auto& faults = plan.cluster->faults;
  for (const auto count = rng.pick<std::size_t>({2, 2, 4}); faults.size() < count;) {
    ClusterFault fault = make_cluster_plan(rng.next()).cluster->faults.front();
    if (fault.kind == pause_all || (fault.kind > stall && fault.kind < isolate)) continue;
    if (faults.empty() && fault.kind != crash) continue;
    if (faults.size() == 1 && (fault.kind < isolate || fault.kind > all_links)) continue;
    if (fault.target == ClusterFault::Target::leader && rng.chance(50))
      fault.target = ClusterFault::Target::one;
    fault.at_us = rng.between(0, plan.active_us);
    faults.push_back(std::move(fault));
  }
  for (int left = rng.pick({0, 1, 2}); left > 0; --left)
    faults.push_back({.kind = ambush,
                      .at_us = rng.between(0, plan.active_us / 2),
                      .us = rng.between(kMsUs, 300 * kMsUs),
                      .count = rng.below(rng.pick<std::uint64_t>({1, 4, 30})),
                      .loss = static_cast<PowerLoss>(rng.below(kPowerLosses)),
                      .name = rng.pick({"replica_state", "replica_opened", "replica_closed",
                                        "replica_deleted", "membership", "snapshot_staged"})});
}

// Takes the clients, the sink and the broker's settings of a mixed history, but not its faults.
void adopt_mixed(HistoryPlan& plan) {
  const HistoryPlan mixed = make_mixed_plan(plan.seed, Nodes::cluster);
  plan.mixed = mixed.mixed;
  plan.mixed->disks_fill = plan.mixed->disks_return = plan.mixed->disks_rot = false;
  plan.mixed->leave_out(Theme::shortages);
  for (MixedPlan::Script& script : plan.mixed->scripts)
    for (MixedPlan::Step& step : script) step.pause_us *= 2;  // to last into the drains
  plan.lake = mixed.lake;
  plan.bucket = mixed.bucket;
  plan.encrypted = mixed.encrypted;
  plan.node.broker = mixed.node.broker;
  plan.node.sink_bounds = mixed.node.sink_bounds;
  plan.node.kafka_bounds = mixed.node.kafka_bounds;
  plan.node.placement_bounds = mixed.node.placement_bounds;
  plan.node.registry_seed = mixed.node.registry_seed;
  plan.cluster->haste = mixed.cluster->haste;
}

void draw_tenant_load(Rng& rng, HistoryPlan& plan) {
  constexpr std::int64_t kUntilQuiet = 1000;  // more calls than a client has time for
  const auto pause_for = [&plan](std::int64_t calls) {
    return 2 * plan.cluster->haste * plan.active_us / calls;
  };
  plan.cluster->counters = CountersPlan{1, kUntilQuiet, pause_for(12), 75};
  plan.messages = {.queues = {{.name = "q0", .partitions = 2, .consumers = 0}},
                   .producers = 1,
                   .pushes = kUntilQuiet,
                   .pause_us_max = pause_for(4)};
  if (plan.mixed) return;
  const std::int64_t transactional = rng.chance(25) ? 1 : 0;
  plan.state.kafka = KafkaPlan{1 - transactional, transactional, kUntilQuiet, pause_for(5)};
  const std::uint64_t choice = rng.below(100);
  if (choice >= 40) return;
  plan.lake.sink = maintained_lake_plan(rng, Nodes::one, plan.active_us).lake.sink;
  draw_sink_bounds(plan);
  plan.bucket.delay_us_max = 5 * kMsUs;
  if (choice < 12) {
    plan.lake.lifecycle = {.pushes = 4,
                           .orders = {2, LifecyclePlan::Order::erase},
                           .duration_us = plan.cluster->haste * plan.active_us,
                           .beyond_retention = rng.chance(50)};
    plan.placement->dead_us = 8 * kSecondUs;
    return;
  }
  sink::UnitSettings& unit = *plan.lake.sink->environment;
  unit.maintenance = false;
  unit.queues = {"q0", kMirroredTopics[rng.below(2)]};
  plan.lake.topics = {unit.queues.back()};
  plan.lake.retained_queues = {unit.queues.begin(), unit.queues.end()};
}

}  // namespace

HistoryPlan make_placement_plan(std::uint64_t seed) {
  Rng rng(seed, "placement");
  const HistoryPlan ordinary = make_cluster_plan(rng.next());
  HistoryPlan plan;
  plan.seed = seed;
  plan.active_us = kLastOrderUs + kSecondUs;
  plan.placement = draw_placement(rng);
  ClusterPlan& cluster = plan.cluster.emplace();
  cluster.nodes = plan.placement->zones.size();
  for (std::size_t i = 0; i < cluster.nodes; ++i) cluster.drift_ppm.push_back(rng.between(-300, 300));
  cluster.network.delay_us_max = rng.pick<std::int64_t>({300, 300, 3 * kMsUs});
  if (rng.chance(15)) cluster.network.late_permille = 2;
  if (rng.chance(15)) cluster.network.broken_permille = 3;
  cluster.step_us_max = rng.pick({1, 5});
  cluster.haste = 4;
  plan.stall_us_max = ordinary.stall_us_max;
  plan.node.weights = ordinary.node.weights;
  plan.node.request_us = rng.pick({200 * kMsUs, 700 * kMsUs});

  broker::Settings& broker = plan.node.broker = broker_settings(rng);
  broker.timers.tick_us = 2 * kSecondUs;
  broker.retention.interval_us = kSecondUs;
  if (seed % 4 == 2) adopt_mixed(plan);
  broker.durable_every_us = rng.pick({100 * kMsUs, 200 * kMsUs});  // a snapshot waits for a checkpoint
  replica::RaftSettings& raft = broker.raft.emplace(*ordinary.node.broker.raft);
  raft.peers.resize(kFounders);
  raft.groups = plan.placement->groups + 1;
  raft.placed = true;
  raft.heartbeat_us = 60 * kMsUs;
  raft.election_us = 150 * kMsUs;
  raft.clock_skew_max_us = 3600 * kSecondUs;
  draw_tenant_load(rng, plan);
  draw_moving_faults(rng, plan);
  return plan;
}

}  // namespace queen::sim
