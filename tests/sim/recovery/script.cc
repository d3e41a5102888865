#include <fmt/ranges.h>

#include <array>
#include <boost/describe/enum_to_string.hpp>

#include "sim/plan.h"

namespace queen::sim {
namespace {

using StepKind = RecoveryStep::Kind;

// Long enough for the nodes without a majority to notice that, and for the others to take some writes.
constexpr std::int64_t kNoticedUs = 500 * kMsUs;

// The openings are situations that random steps would seldom reach. Each is one for which a rule of
// docs/internals/recovery.md exists.

void lose_all_voters(Rng&, RecoveryScript& script) {
  script = {.members = 4, .standbys = {4}, .steps = {{.kind = StepKind::lose_disks, .nodes = {1, 2, 3}}}};
}

void recover_every_node(Rng&, RecoveryScript& script) {
  script.steps = {{.kind = StepKind::partition, .nodes = {1}},
                  {.kind = StepKind::split, .nodes = {2}},
                  {.kind = StepKind::recover, .nodes = {1}, .after_us = kNoticedUs, .overlaps = true},
                  {.kind = StepKind::recover, .nodes = {2}, .overlaps = true},
                  {.kind = StepKind::recover, .nodes = {3}},
                  {.kind = StepKind::heal, .after_us = kNoticedUs}};
}

// Two operators choose between the histories, and one of them confirms after the other's choice has served.
void confirm_late(Rng& rng, RecoveryScript& script) {
  recover_every_node(rng, script);
  script.steps.push_back(
      {.kind = StepKind::keep, .nodes = {1}, .after_us = kNoticedUs, .us = 3 * kNoticedUs, .overlaps = true});
  script.steps.push_back({.kind = StepKind::keep, .nodes = {2}, .after_us = 100 * kMsUs});
}

// The first site hears of the takeover, and is then left alone with its empty replicas.
void take_over(Rng& rng, RecoveryScript& script) {
  script = {.members = 4, .standbys = {4}};
  if (rng.chance(30)) script.standbys.push_back(++script.members);
  script.steps = {{.kind = StepKind::partition, .nodes = {1, 2, 3}},
                  {.kind = StepKind::recover, .nodes = {4}, .after_us = kNoticedUs},
                  {.kind = StepKind::heal, .after_us = kNoticedUs},
                  {.kind = StepKind::await_news, .nodes = {1, 2, 3}},
                  {.kind = StepKind::partition, .nodes = {1, 2, 3}},
                  {.kind = StepKind::heal, .after_us = kNoticedUs}};
}

// The only copy that survives is one that node 4 has set aside.
void leave_a_copy_aside(Rng&, RecoveryScript& script) {
  script = {.members = 4, .standbys = {4}};
  script.steps = {{.kind = StepKind::partition, .nodes = {3}},
                  {.kind = StepKind::recover, .nodes = {3}, .after_us = kNoticedUs},
                  {.kind = StepKind::partition, .nodes = {3, 4}},
                  {.kind = StepKind::await_news, .nodes = {4}},
                  {.kind = StepKind::partition, .nodes = {4}},
                  {.kind = StepKind::lose_disks, .nodes = {1, 2, 3}, .after_us = 200 * kMsUs}};
}

void recover_beside_a_stale_learner(Rng&, RecoveryScript& script) {
  script = {.members = 4, .standbys = {4}};
  script.steps = {{.kind = StepKind::partition, .nodes = {4}},
                  {.kind = StepKind::split, .nodes = {1, 2}, .after_us = kNoticedUs},
                  {.kind = StepKind::partition, .nodes = {1, 2}, .after_us = kNoticedUs},
                  {.kind = StepKind::recover, .nodes = {4}}};
}

// The majority goes on, so its copies end up with writes that no other has.
void recover_the_minority(Rng& rng, RecoveryScript& script) {
  const auto node = static_cast<std::uint64_t>(rng.between(1, 3));
  script.steps = {{.kind = StepKind::partition, .nodes = {node}},
                  {.kind = StepKind::recover, .nodes = {node}, .after_us = kNoticedUs},
                  {.kind = StepKind::heal, .after_us = kNoticedUs},
                  {.kind = StepKind::discard, .nodes = {node}, .after_us = kNoticedUs}};
}

// A placed group moves to nodes 1, 2 and 4, so the partition leaves its majority on one side and that of
// group 0 on the other. The map then calls the replicas removed that are still taking writes.
void recover_one_placed_group(Rng& rng, RecoveryScript& script) {
  const std::int64_t move_us = rng.chance(75) ? 2 * kNoticedUs : rng.between(0, kNoticedUs);
  script = {.members = 4};
  script.steps = {
      {.kind = StepKind::move, .nodes = {1, 3}},
      {.kind = StepKind::partition, .nodes = {1, 4}, .after_us = move_us},
      {.kind = StepKind::recover, .nodes = {2}, .after_us = kNoticedUs},
      {.kind = StepKind::stall, .nodes = {1, 4}, .after_us = kNoticedUs, .us = rng.between(0, kNoticedUs)},
      {.kind = StepKind::heal}};
}

void wipe_one_node(Rng& rng, RecoveryScript& script) {
  const std::uint64_t node = rng.pick<std::uint64_t>({1, 1, 2, 3});
  script.heals_itself = true;
  if (rng.chance(70)) script.steps.push_back({.kind = StepKind::partition, .nodes = {node}});
  script.steps.push_back({.kind = StepKind::lose_disks, .nodes = {node}});
  script.steps.push_back({.kind = StepKind::heal, .after_us = rng.between(0, 2 * kNoticedUs)});
}

void draw_opening(Rng& rng, bool placed, RecoveryScript& script) {
  const auto opening =
      rng.pick({lose_all_voters, recover_every_node, confirm_late, take_over, leave_a_copy_aside,
                recover_beside_a_stale_learner, recover_the_minority, wipe_one_node});
  (placed && rng.chance(35) ? recover_one_placed_group : opening)(rng, script);
  script.steps.front().after_us = rng.between(100 * kMsUs, 300 * kMsUs);
}

std::vector<std::uint64_t> draw_nodes(Rng& rng, std::size_t nodes, std::size_t count) {
  std::vector<std::uint64_t> ids;
  for (std::uint64_t id = 1; id <= nodes; ++id) {
    ids.push_back(id);
    std::swap(ids.back(), ids[rng.below(ids.size())]);
  }
  ids.resize(count);
  return ids;
}

RecoveryStep draw_step(Rng& rng, const RecoveryScript& script) {
  using enum StepKind;
  RecoveryStep step{
      .kind = rng.pick({partition, partition, split, heal, crash, stall, lose_disks, recover, recover,
                        recover, keep, keep, discard, refuse_boot, join, remove, move}),
      .after_us = rng.between(0, rng.pick({50 * kMsUs, kNoticedUs, kNoticedUs})),
      .loss = static_cast<PowerLoss>(rng.below(kPowerLosses)),
      .overlaps = rng.chance(40)};

  const bool several = step.kind <= lose_disks && rng.chance(50);
  step.nodes = draw_nodes(rng, script.members, several || step.kind >= remove ? 2 : 1);
  if (step.kind == crash || step.kind == stall || rng.chance(30)) step.us = rng.between(0, 2 * kNoticedUs);
  if (rng.chance(30)) step.changes = 1 + rng.below(rng.pick<std::uint64_t>({10, 60}));
  if (rng.chance(25)) step.links = rng.pick({RecoveryStep::Links::outgoing, RecoveryStep::Links::incoming});
  return step;
}

// An operator who finds no majority runs the command, often without waiting for the partition to end.
void draw_steps(Rng& rng, std::int64_t count, RecoveryScript& script) {
  for (; count > 0; --count) {
    const RecoveryStep step = script.steps.emplace_back(draw_step(rng, script));
    if (step.kind > StepKind::split || rng.chance(30)) continue;

    RecoveryStep& next = script.steps.emplace_back(draw_step(rng, script));
    next.kind = StepKind::recover;
    next.nodes = step.nodes;
    next.after_us = rng.between(200 * kMsUs, kNoticedUs);
  }
}

RecoveryScript draw_script(Rng& rng, bool placed) {
  RecoveryScript script;
  const bool has_opening = rng.chance(50);
  if (has_opening) {
    draw_opening(rng, placed, script);
  } else {
    script.members = rng.pick<std::size_t>({3, 3, 4, 5});
    for (std::uint64_t id = 4; id <= script.members; ++id)
      if (rng.chance(60)) script.standbys.push_back(id);
  }

  // Placed groups are founded by all their first nodes, so only a plain cluster grows from one.
  if (!placed && rng.chance(script.heals_itself ? 60 : 15)) script.founders = 1;
  if (script.heals_itself) return script;

  // Some commands of an opening are interrupted too.
  for (RecoveryStep& step : script.steps) {
    if (step.kind != StepKind::recover || !rng.chance(15)) continue;
    step.changes = 1 + rng.below(40);
    step.loss = static_cast<PowerLoss>(rng.below(kPowerLosses));
  }
  draw_steps(rng, has_opening ? rng.pick({0, 0, 2, 4}) : rng.between(3, 9), script);
  return script;
}

replica::RaftSettings recovery_raft_settings(const RecoveryScript& script, std::size_t placed_groups) {
  replica::RaftSettings raft;
  for (std::uint64_t id = 1; id <= script.founders; ++id)
    raft.peers.push_back({NodeId{id}, fmt::format("node-{}:7400", id), fmt::format("node-{}:6632", id)});
  raft.groups = placed_groups + 1;
  raft.placed = placed_groups > 0;
  raft.heartbeat_us = 40 * kMsUs;
  raft.election_us = 100 * kMsUs;
  raft.version_check_us = 100 * kMsUs;
  return raft;
}

}  // namespace

std::string to_string(const RecoveryStep& step) {
  return fmt::format("after {} ms: {} [{}], {} ms, {} changes, loss {}, links {}{}", step.after_us / kMsUs,
                     boost::describe::enum_to_string(step.kind, ""), fmt::join(step.nodes, ", "),
                     step.us / kMsUs, step.changes, static_cast<int>(step.loss),
                     boost::describe::enum_to_string(step.links, ""), step.overlaps ? ", overlaps" : "");
}

std::string to_string(const RecoveryScript& script) {
  std::string text = fmt::format("  {} founders, {} members, standbys [{}]\n", script.founders,
                                 script.members, fmt::join(script.standbys, ", "));
  for (const RecoveryStep& step : script.steps) text += fmt::format("  step: {}\n", to_string(step));
  return text;
}

HistoryPlan make_recovery_plan(std::uint64_t seed) {
  Rng rng(seed, "recovery");
  const std::size_t placed_groups = seed % 4 == 0 ? rng.pick<std::size_t>({1, 1, 2}) : 0;
  HistoryPlan plan;
  plan.seed = seed;
  const RecoveryScript& script = plan.recovery.emplace(draw_script(rng, placed_groups > 0));

  ClusterPlan& cluster = plan.cluster.emplace();
  cluster.nodes = script.members + 1;  // one more can join
  for (std::size_t i = 0; i < cluster.nodes; ++i) cluster.drift_ppm.push_back(rng.between(-300, 300));
  cluster.network.delay_us_max = rng.pick<std::int64_t>({300, 3 * kMsUs});
  if (rng.chance(15)) cluster.network.late_permille = 2;
  if (rng.chance(15)) cluster.network.broken_permille = 3;
  plan.placement = PlacementPlan{.groups = placed_groups,
                                 .zones = std::vector<std::string>(cluster.nodes),
                                 .orders = {},
                                 .report_us = 100 * kMsUs};

  plan.node.request_us = 200 * kMsUs;
  if (rng.chance(50)) plan.node.weights = rng.next();
  broker::Settings& broker = plan.node.broker = broker_settings(rng);
  broker.raft = recovery_raft_settings(script, placed_groups);
  broker.durable_every_us = rng.pick({100 * kMsUs, 300 * kMsUs});  // a snapshot waits for a checkpoint
  broker.timers.tick_us = 2 * kSecondUs;
  broker.zstd_level = 0;  // WriteLedger searches the files for keys
  return plan;
}

}  // namespace queen::sim
