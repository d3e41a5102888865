#include "sim/plan.h"

#include <algorithm>
#include <array>

namespace queen::sim {
namespace {

using Area = DiskDamage::Area;
using Kind = ClusterFault::Kind;
using Target = ClusterFault::Target;

constexpr std::int64_t kFoundedUs = 250 * kMsUs;  // by then most clusters have a leader

bool loses_data(const ClusterFault& fault) {
  return fault.kind == Kind::disk_full || fault.kind >= Kind::upgrade ||
         (fault.kind >= Kind::small_volume && fault.kind <= Kind::lost_tail);
}

replica::RaftSettings raft_settings(Rng& rng, std::size_t nodes) {
  replica::RaftSettings out;
  for (std::uint64_t id = 1; id <= nodes; ++id)
    out.peers.push_back({NodeId{id}, fmt::format("node-{}:7400", id), fmt::format("node-{}:6632", id)});
  out.election_us = rng.pick({100 * kMsUs, 100 * kMsUs, 150 * kMsUs});
  out.heartbeat_us = out.election_us == 100 * kMsUs ? rng.pick({30 * kMsUs, 40 * kMsUs}) : 50 * kMsUs;
  out.version_check_us = 100 * kMsUs;
  out.cache_bytes_max = rng.pick<std::uint64_t>({0, 4096, 1ULL << 20});
  out.promote_lag_max = rng.pick<std::uint64_t>({5, 1000});
  if (rng.chance(30)) {
    out.purge_hold_us = 100 * kMsUs;
    out.log_keep = rng.pick<std::uint64_t>({0, 4});
  }
  return out;
}

void draw_node(Rng& rng, HistoryPlan& plan) {
  broker::Settings& broker = plan.node.broker = broker_settings(rng);
  broker.raft = raft_settings(rng, plan.cluster->nodes);
  broker.durable_every_us = rng.pick({100 * kMsUs, 300 * kMsUs, kSecondUs});
  broker.retention.interval_us = rng.pick({300 * kMsUs, kSecondUs});
  plan.node.request_us = rng.pick({200 * kMsUs, 700 * kMsUs, 1200 * kMsUs});
  if (rng.chance(50)) plan.node.weights = rng.next();
  plan.stall_us_max = rng.pick<std::int64_t>({0, 500, 2 * kMsUs});
}

PeerFaults draw_peer_network(Rng& rng) {
  PeerFaults out;
  out.delay_us_max = rng.pick<std::int64_t>({300, 3 * kMsUs, 15 * kMsUs});
  if (rng.chance(30)) out.late_permille = rng.pick<std::uint64_t>({2, 10});
  if (rng.chance(30)) out.broken_permille = rng.pick<std::uint64_t>({3, 30});
  out.hostile = rng.chance(20);
  return out;
}

// Spreads `calls` over the time in which faults occur.
std::int64_t pause_for(const HistoryPlan& plan, std::int64_t calls) {
  return 2 * plan.cluster->haste * plan.active_us / calls;
}

void draw_messages(Rng& rng, HistoryPlan& plan) {
  plan.messages = messages_plan(rng, Size::medium, plan.encrypted);
  plan.messages.producers = rng.pick({1, 2, 3});
  plan.messages.pushes = rng.pick({3, 6});
  plan.messages.pause_us_max = pause_for(plan, plan.messages.pushes);
  for (auto& queue : plan.messages.queues)
    queue.retention_seconds = std::min<std::int64_t>(queue.retention_seconds, 1);
  plan.cluster->fetches = rng.chance(50);
}

void draw_lake(Rng& rng, HistoryPlan& plan) {
  plan.lake = lake_plan(rng, plan.messages);
  draw_sink_bounds(plan);
  sink::SinkSettings& sink = *plan.lake.sink;
  sink.environment->max_window_us = rng.pick({200 * kMsUs, 500 * kMsUs});
  sink.node.discovery_interval_us = rng.pick({100 * kMsUs, 300 * kMsUs});
  sink.node.safe_guard_us = rng.pick<std::int64_t>({0, 100 * kMsUs});
  draw_table(plan.seed, *sink.environment);
  sink.node.lease_ttl_us = kSecondUs;
  sink.node.shutdown_grace_us = 300 * kMsUs;
  plan.bucket.delay_us_max = rng.pick({kMsUs, 20 * kMsUs, 100 * kMsUs});
}

void draw_workload(Rng& rng, HistoryPlan& plan, bool same_clocks) {
  const std::uint64_t choice = rng.below(100);
  if (choice < 25 && plan.messages.queues.empty()) {
    draw_messages(rng, plan);
    if (rng.chance(40)) draw_lake(rng, plan);
  } else if (choice < 55) {
    const std::int64_t calls = rng.pick({8, 16});
    plan.cluster->counters = CountersPlan{rng.pick({2, 3, 5}), calls, pause_for(plan, calls)};
  } else if (choice < 72) {
    plan.state.keys = KvPlan{rng.pick({2, 3, 4}), rng.pick({1, 2, 4}), 10, pause_for(plan, 10), same_clocks};
  } else if (choice < 84) {
    plan.state.transactions = draw_transactions(rng, true, plan.encrypted);
    plan.state.transactions->pause_us_max = pause_for(plan, 2 * plan.state.transactions->pushes);
  } else if (choice < 94 || !same_clocks) {
    plan.state.timers = draw_timers(rng, true, plan.encrypted);
    plan.state.timers->pause_us_max = pause_for(plan, plan.state.timers->calls);
  } else {
    plan.state.locks = draw_locks(rng, true, plan.encrypted);
  }
}

ClusterFault draw_fault(Rng& rng, Kind kind, std::int64_t at_us) {
  ClusterFault out{.kind = kind, .at_us = at_us};
  out.target = rng.pick({Target::one, Target::leader, Target::leader, Target::leader, Target::minority});
  out.us = rng.between(kMsUs, rng.pick({50 * kMsUs, 400 * kMsUs, 800 * kMsUs}));
  out.loss = static_cast<PowerLoss>(rng.below(kPowerLosses));
  out.delays = rng.chance(30);
  switch (kind) {
    case Kind::crash:
      if (rng.chance(35)) out.target = rng.pick({Target::majority, Target::all, Target::all});
      out.count = rng.below(rng.pick<std::uint64_t>({1, 5, 30}));
      break;
    case Kind::ambush:
      out.name = rng.pick({"leader", "log_truncated", "membership", "leadership_transfer", "recovered"});
      out.count = rng.below(rng.pick<std::uint64_t>({1, 10}));
      break;
    case Kind::pause_all:
      out.us = rng.pick({300 * kMsUs, 2 * kSecondUs, 5 * kSecondUs});
      break;
    case Kind::stall:
      out.name = rng.pick({"queen-syncer", "queen-syncer", "queen-writer", "queen-apply", "queen-apply",
                           "queen-raft", "queen-ckpt", "queen-raft-read"});
      if (rng.chance(40)) out.target = rng.pick({Target::follower, Target::all});
      break;
    case Kind::clock:
      out.us = rng.pick(
          {-600 * kSecondUs, -3 * kSecondUs, -50 * kMsUs, 50 * kMsUs, 3 * kSecondUs, 600 * kSecondUs});
      if (rng.chance(25)) out.target = rng.pick({Target::majority, Target::all});
      break;
    case Kind::disk_full:
      out.count = rng.below(rng.pick<std::uint64_t>({1, 300, 5000}));
      if (rng.chance(20)) out.target = Target::all;
      break;
    case Kind::disk_error:
      out.count = 1 + rng.below(10);
      break;
    case Kind::disk_hang:
      if (rng.chance(15)) out.us = 3500 * kMsUs;
      break;
    case Kind::rot:
    case Kind::damage:
    case Kind::lost_tail:
      out.target = Target::bad_disk;
      out.area = rng.pick({Area::any_file, Area::log_file, Area::log_file, Area::new_record});
      out.damage = draw_damage(rng).kind;
      if (kind == Kind::lost_tail)
        out.area = out.damage == DamagePlan::Kind::removed ? Area::newest_file : Area::new_record;
      if (kind != Kind::rot) break;
      // A process does not notice that an open file is cut or removed, and it ends when its store is damaged.
      out.area = rng.pick({Area::log_file, Area::new_record});
      out.damage = rng.pick({DamagePlan::Kind::flip, DamagePlan::Kind::zeros});
      break;
    case Kind::slow_channel:
      out.count = rng.pick<std::uint64_t>({0, 1, 2, 2});
      break;
    default:
      break;
  }
  return out;
}

// A fault finds most when it meets the recovery from another, so each often follows the last one closely.
void draw_faults(Rng& rng, HistoryPlan& plan, bool same_clocks) {
  std::int64_t at_us = 0;
  for (int left = rng.pick({1, 2, 3, 4, 6}); left > 0; --left) {
    Kind kind =
        rng.pick({Kind::crash,     Kind::crash,        Kind::crash,      Kind::crash,   Kind::ambush,
                  Kind::stop,      Kind::pause,        Kind::pause_all,  Kind::stall,   Kind::stall,
                  Kind::clock,     Kind::disk_full,    Kind::disk_error, Kind::isolate, Kind::isolate,
                  Kind::isolate,   Kind::deaf,         Kind::mute,       Kind::bridge,  Kind::random_links,
                  Kind::all_links, Kind::slow_channel, Kind::disk_hang});
    if (kind == Kind::clock && same_clocks) kind = Kind::isolate;
    const std::int64_t anywhere = rng.between(rng.chance(10) ? 0 : kFoundedUs, plan.active_us - 200 * kMsUs);
    at_us = at_us > 0 && rng.chance(40) ? at_us + rng.between(0, 250 * kMsUs) : anywhere;
    plan.cluster->faults.push_back(draw_fault(rng, kind, at_us));
  }
}

// Crashes a node while it sends, receives or installs a snapshot.
void draw_snapshot_crash(Rng& rng, HistoryPlan& plan) {
  ClusterFault fault = draw_fault(rng, Kind::ambush, 0);
  fault.name = rng.pick({"snapshot_offered", "snapshot_download", "snapshot_download", "snapshot_staged",
                         "snapshot_staged", "snapshot_installed"});
  fault.count = rng.below(rng.pick<std::uint64_t>({8, 80}));
  fault.us = rng.between(kMsUs, 100 * kMsUs);
  plan.cluster->faults.push_back(std::move(fault));
}

// A follower is away while the others purge and reclaim their logs, which they do every few seconds.
void draw_absence(Rng& rng, HistoryPlan& plan) {
  broker::Settings& broker = plan.node.broker;
  broker.logs.segment_bytes = 2048;
  broker.durable_every_us = 100 * kMsUs;
  broker.raft->purge_hold_us = rng.pick({100 * kMsUs, 600 * kSecondUs});
  broker.raft->log_keep = 0;
  if (!plan.messages.queues.empty() && !plan.lake.sink) {
    plan.messages.short_dedup = true;
    plan.messages.concurrent_duplicate_pct = 0;
    plan.messages.queues.front().retention_seconds = 1;
    plan.messages.queues.front().completed_retention_seconds = 0;
  }
  auto& faults = plan.cluster->faults;
  ClusterFault away = draw_fault(rng, rng.pick({Kind::crash, Kind::stop, Kind::isolate}), 400 * kMsUs);
  away.target = Target::follower;
  away.delays = false;
  away.us = 900 * kMsUs;
  for (const std::int64_t after_us : {400 * kMsUs, 600 * kMsUs, 800 * kMsUs}) {
    const std::int64_t paused_us = away.us - 900 * kMsUs;
    faults.push_back(
        {.kind = Kind::pause_all, .at_us = away.at_us + after_us + paused_us, .us = 2 * kSecondUs});
    away.us += 2 * kSecondUs;
  }
  faults.push_back(away);
  plan.active_us = away.at_us + away.us + 500 * kMsUs;
  if (rng.chance(60)) draw_snapshot_crash(rng, plan);
  if (rng.chance(40))
    faults.push_back({.kind = Kind::small_volume, .us = rng.pick({kSecondUs, 5 * kSecondUs})});
}

// The scenarios below need calls at the right moment, of a kind that shows every anomaly.
void add_busy_counters(HistoryPlan& plan) {
  plan.cluster->counters = CountersPlan{3, 20, pause_for(plan, 20)};
}

// The leader is replaced while it cannot notice, and goes on receiving requests.
void draw_stale_leader(Rng& rng, HistoryPlan& plan) {
  ClusterFault fault =
      draw_fault(rng, rng.pick({Kind::pause, Kind::stall}), rng.between(kFoundedUs, 500 * kMsUs));
  fault.target = Target::leader;
  fault.name = fault.kind == Kind::stall ? "queen-raft" : "";
  fault.us = 500 * kMsUs;
  plan.cluster->faults.push_back(std::move(fault));
  add_busy_counters(plan);
  plan.cluster->counters->increment_pct = 15;  // a read waits for the writes that the leader has planned
}

// Each leader in turn is cut off with entries that will be overwritten, and later leads again.
void draw_changing_leaders(Rng& rng, HistoryPlan& plan) {
  std::int64_t at_us = rng.between(kFoundedUs, 500 * kMsUs);
  for (int round = 0; round < 4; ++round) {
    const std::int64_t us = rng.between(200 * kMsUs, 400 * kMsUs);
    plan.cluster->faults.push_back(
        {.kind = rng.pick({Kind::isolate, Kind::mute}), .target = Target::leader, .at_us = at_us, .us = us});
    at_us += us + rng.between(0, 50 * kMsUs);
  }
  plan.active_us = std::max(plan.active_us, at_us + 200 * kMsUs);
  if (rng.chance(30)) return add_busy_counters(plan);
  // Pushes that time out are repeated, and meet the deduplication index of a former leader.
  if (plan.messages.queues.empty()) draw_messages(rng, plan);
  plan.messages.producers = 3;
  plan.messages.pushes = 8;
  plan.messages.pause_us_max = pause_for(plan, 16);
  plan.node.request_us = 200 * kMsUs;
}

// A command reaches the leader that it was sent to only after that node has been elected again.
void draw_late_commands(Rng& rng, HistoryPlan& plan) {
  const std::int64_t at_us = rng.between(kFoundedUs, 500 * kMsUs);
  plan.node.request_us = 1200 * kMsUs;
  plan.cluster->faults.push_back({.kind = Kind::slow_channel, .at_us = at_us, .us = 700 * kMsUs, .count = 2});
  plan.cluster->faults.push_back({.kind = Kind::all_links, .at_us = at_us + 100 * kMsUs, .us = 250 * kMsUs});
  add_busy_counters(plan);
}

// Damage is found by the scrub if nothing else reads it, and a refused node is wiped and needs a checkpoint.
void expect_damage(Rng& rng, HistoryPlan& plan) {
  plan.node.broker.scrub_bytes_per_second = 1ULL << 20;
  plan.node.broker.durable_every_us = rng.pick({100 * kMsUs, 100 * kMsUs, 300 * kMsUs, kSecondUs});
  if (plan.messages.queues.empty() && rng.chance(60)) draw_messages(rng, plan);
  // A full volume can make a node discard its data, which only a minority may lose.
  for (ClusterFault& fault : plan.cluster->faults)
    if (fault.kind == Kind::disk_full) fault.target = Target::bad_disk;
}

void draw_bad_disks(Rng& rng, HistoryPlan& plan) {
  expect_damage(rng, plan);
  auto& faults = plan.cluster->faults;
  if (rng.chance(30)) {
    ClusterFault fault = draw_fault(rng, Kind::lost_tail, rng.between(kFoundedUs, 400 * kMsUs));
    fault.us = rng.between(100 * kMsUs, 400 * kMsUs);
    plan.active_us = std::max(plan.active_us, fault.at_us + fault.us + 700 * kMsUs);
    faults.push_back(std::move(fault));
    return add_busy_counters(plan);
  }
  for (int left = rng.pick({1, 1, 2, 4}); left > 0; --left) {
    const std::int64_t at_us = rng.between(kFoundedUs, plan.active_us - 100 * kMsUs);
    faults.push_back(draw_fault(rng, rng.pick({Kind::rot, Kind::damage, Kind::damage}), at_us));
    if (!rng.chance(25)) continue;
    faults.push_back(draw_fault(rng, Kind::crash, at_us + rng.between(0, 20 * kMsUs)));
    faults.back().target = Target::all;
  }
}

// Every node has damage, but each in another record.
void draw_scattered_damage(Rng& rng, HistoryPlan& plan) {
  expect_damage(rng, plan);
  plan.node.broker.durable_every_us = 100 * kMsUs;
  ClusterFault fault = draw_fault(rng, rng.pick({Kind::rot, Kind::damage, Kind::damage}),
                                  rng.between(500 * kMsUs, plan.active_us));
  fault.target = Target::all;
  fault.area = Area::old_record;
  plan.cluster->faults.push_back(std::move(fault));
}

void draw_operation(Rng& rng, HistoryPlan& plan) {
  const Kind kind = rng.pick({Kind::rolling_restart, Kind::upgrade, Kind::replace, Kind::replace,
                              Kind::replace, Kind::wipe, Kind::roll_back});
  plan.cluster->faults.push_back(draw_fault(rng, kind, rng.between(kFoundedUs, 500 * kMsUs)));
  plan.node.broker.durable_every_us = 100 * kMsUs;  // a snapshot waits for a checkpoint
  if (kind >= Kind::replace && rng.chance(40)) draw_snapshot_crash(rng, plan);
}

// Draws all but the faults. Sets `same_clocks` if the workloads need them.
HistoryPlan draw_cluster(Rng& rng, std::uint64_t seed, bool& same_clocks) {
  HistoryPlan out;
  out.seed = seed;
  ClusterPlan& cluster = out.cluster.emplace();
  cluster.nodes = rng.chance(20) ? 5 : 3;
  cluster.network = draw_peer_network(rng);
  cluster.step_us_max = rng.pick({1, 5, 40});
  cluster.haste = 4;
  cluster.final_crash = rng.chance(15);
  draw_node(rng, out);
  draw_eviction(seed, out);
  out.encrypted = rng.chance(15);
  out.active_us = rng.pick({800 * kMsUs, 1200 * kMsUs, 1600 * kMsUs});
  if (seed % 64 == 0) out.active_us = 6 * kSecondUs;

  same_clocks = rng.chance(35);
  // Otherwise a delayed message makes its sender's clock seem to be behind, which holds log time back.
  if (same_clocks) out.node.broker.raft->clock_skew_max_us = 3600 * kSecondUs;
  for (std::size_t i = 0; i < cluster.nodes; ++i)
    cluster.drift_ppm.push_back(same_clocks ? 0 : rng.between(-300, 300));
  for (int left = seed % 64 == 0 ? 4 : rng.pick({1, 1, 1, 2}); left > 0; --left)
    draw_workload(rng, out, same_clocks);
  out.node.broker.memory.tenant_bytes_max = kTenantBytesMax;
  if (Rng(seed, "step work").chance(30)) out.node.broker.bounds.batch_work.shrink_to(10);
  if (Rng(seed, "index step").chance(30)) out.node.broker.store_bounds.index_step.shrink_to(1);
  if (Rng(seed, "tenant memory").chance(8)) out.state.tenant_memory = {8, 40'000, pause_for(out, 8)};
  if (Rng own(seed, "controls"); own.chance(12)) {
    out.active_us = std::max(out.active_us, 2 * kSecondUs);
    out.state.controls.emplace(draw_controls(own, out.encrypted)).duration_us =
        cluster.haste * out.active_us / 2;
  }
  if (!out.state.timers && !out.state.transactions) out.node.broker.timers.tick_us = 2 * kSecondUs;
  return out;
}

// Some nodes lag or have uncommitted entries when all crash. The repair meets crashes and slow links.
void draw_damaged_tails(Rng& rng, HistoryPlan& plan, Kind kind, std::int64_t at_us) {
  auto& faults = plan.cluster->faults;
  if (const std::int64_t before_us = rng.between(10 * kMsUs, 400 * kMsUs); rng.chance(60))
    faults.push_back(
        {.kind = Kind::isolate,
         .target = rng.pick({Target::leader, Target::leader, Target::follower, Target::minority}),
         .at_us = at_us - before_us,
         .us = before_us + 10 * kMsUs});
  ClusterFault fault = draw_fault(rng, kind, at_us);
  fault.target = Target::all;
  fault.count = rng.below(10);
  fault.us = rng.pick({kMsUs, 200 * kMsUs, 800 * kMsUs});
  faults.push_back(fault);
  for (int left = rng.pick({0, 0, 1, 3}); left > 0; --left) {
    faults.push_back(draw_fault(rng, Kind::ambush, at_us));
    faults.back().name = rng.pick({"log_cut", "log_tail_repaired", "log_tail_repaired"});
    faults.back().us = rng.between(kMsUs, 200 * kMsUs);
  }
  if (rng.chance(30))
    faults.push_back({.kind = Kind::slow_channel,
                      .at_us = at_us,
                      .us = fault.us + 500 * kMsUs,
                      .count = static_cast<std::uint64_t>(peer::Channel::snapshot)});
  plan.active_us = std::max(plan.active_us, at_us + fault.us + 600 * kMsUs);
}

// It limits the records that one round of a repair holds. A round for each entry would take too long.
void enlarge_entry_cache(HistoryPlan& plan) {
  std::uint64_t& bytes = plan.node.broker.raft->cache_bytes_max;
  bytes = std::max<std::uint64_t>(16 * bytes, 256 << 10);
}

}  // namespace

void draw_lossless_recovery(std::uint64_t seed, HistoryPlan& plan) {
  Rng rng(seed, "lossless recovery");
  std::vector<ClusterFault>& faults = plan.cluster->faults;
  if (!rng.chance(50) || std::ranges::any_of(faults, loses_data)) return;
  faults.push_back({.kind = Kind::recover, .at_us = rng.between(kFoundedUs, plan.active_us)});
}

void draw_damaged_tails(std::uint64_t seed, HistoryPlan& plan) {
  Rng rng(seed, "damaged tails");
  if (!rng.chance(50) || std::ranges::any_of(plan.cluster->faults, loses_data)) return;
  plan.node.broker.scrub_bytes_per_second = 1ULL << 20;
  enlarge_entry_cache(plan);
  draw_damaged_tails(rng, plan, Kind::damaged_tails, rng.between(450 * kMsUs, plan.active_us));
}

HistoryPlan make_tails_plan(std::uint64_t seed) {
  Rng rng(seed, "tails");
  bool same_clocks = false;
  HistoryPlan out = draw_cluster(rng, seed, same_clocks);
  if (rng.chance(30)) draw_faults(rng, out, same_clocks);
  if (rng.chance(30)) draw_changing_leaders(rng, out);
  if (!out.cluster->counters) add_busy_counters(out);
  expect_damage(rng, out);
  out.node.broker.durable_every_us = rng.pick({300 * kMsUs, kSecondUs, 5 * kSecondUs});
  enlarge_entry_cache(out);
  const std::int64_t at_us = rng.between(450 * kMsUs, std::min(out.active_us, 1500 * kMsUs));
  const Kind kind = rng.chance(8) ? Kind::lost_record : Kind::damaged_tails;
  draw_damaged_tails(rng, out, kind, at_us);
  if (kind == Kind::damaged_tails && rng.chance(25))
    draw_damaged_tails(rng, out, kind, at_us + rng.between(50 * kMsUs, 900 * kMsUs));
  return out;
}

HistoryPlan make_cluster_plan(std::uint64_t seed) {
  Rng rng(seed, "cluster");
  bool same_clocks = false;
  HistoryPlan out = draw_cluster(rng, seed, same_clocks);
  const std::uint64_t scenario = rng.below(100);
  for (int round = seed % 64 == 0 ? 3 : 1; round > 0; --round) draw_faults(rng, out, same_clocks);
  if (scenario < 18) {
    draw_operation(rng, out);
  } else if (scenario < 28) {
    draw_absence(rng, out);
  } else if (scenario < 33) {
    draw_late_commands(rng, out);
  } else if (scenario < 37) {
    draw_stale_leader(rng, out);
  } else if (scenario < 45) {
    draw_changing_leaders(rng, out);
  } else if (scenario < 72) {
    draw_bad_disks(rng, out);
  } else if (scenario < 78) {
    draw_scattered_damage(rng, out);
  }
  return out;
}

std::string to_string(const ClusterFault& fault) {
  constexpr std::array kKinds = {
      "crash",   "ambush",    "stop",          "pause",       "pause_all",    "stall",
      "clock",   "disk_full", "disk_error",    "disk_hang",   "small_volume", "rot",
      "damage",  "lost_tail", "damaged_tails", "lost_record", "isolate",      "deaf",
      "mute",    "bridge",    "random_links",  "all_links",   "slow_channel", "rolling_restart",
      "upgrade", "replace",   "wipe",          "roll_back",   "recover"};
  constexpr std::array kTargets = {"one", "leader", "follower", "bad_disk", "minority", "majority", "all"};
  return fmt::format("{}{}{} at {} us ({}, {} us, count {}, loss {}{})",
                     kKinds.at(static_cast<std::size_t>(fault.kind)), fault.name.empty() ? "" : " ",
                     fault.name, fault.at_us, kTargets.at(static_cast<std::size_t>(fault.target)), fault.us,
                     fault.count, static_cast<int>(fault.loss), fault.delays ? ", delays" : "");
}

std::string to_string(const ClusterPlan& plan) {
  std::string out =
      fmt::format("  {} nodes{}\n", plan.nodes, plan.network.hostile ? ", hostile network" : "");
  for (const ClusterFault& fault : plan.faults) out += fmt::format("  fault: {}\n", to_string(fault));
  return out;
}

}  // namespace queen::sim
