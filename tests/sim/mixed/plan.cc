// Each seed enables a random subset of the actors, with random weights (swarm testing: Groce et al., 2012).
// A situation that takes many steps in one order is too rare that way, so half of the seeds add a story.
#include "sim/plan.h"

#include "sim/mixed/actors.h"

namespace queen::sim {
namespace {

constexpr std::int64_t kScriptUs = 2 * kSecondUs;  // about how long a random script takes

using ActorNames = std::vector<std::string_view>;

// The steps of a story concern one group and one partition of the first queue, which is mirrored. They follow
// each other without a pause.
struct Story {
  ActorNames steps = {};
  bool needs_numbered = false;
};

Story draw_story(Rng& rng) {
  return rng.pick<Story>({
      // Dead letters outlive the log and the table.
      {{"keep-history", "produce-many", "await-compaction", "reject-all", "expire-table", "await-expiry",
        "produce-many", "redrive"}},
      {{"keep-history", "produce-many", "await-compaction", "reject-all", "produce-many", "redrive",
        "set-retention", "consume"}},
      // One append is removed in two parts, while the sink is behind.
      {{"keep-all", "produce-many", "await-mirror", "trim", "stop-sink", "wait", "push", "expire-log",
        "await-removal", "purge"},
       true},
      // An erasure meets what is not yet a message.
      {{"timer", "trace", "kafka-transaction", "back-up", "erase"}},
      // Pushes exceed a limit after the partition was within it, while the sink is behind.
      {{"set-limit", "produce-many", "await-mirror", "wait", "stop-sink", "produce-many", "push"}},
      // A base is read, cleaned again, cut and backed up.
      {{"compact", "produce-many", "push", "await-base", "kafka-consume", "produce-many", "fetch",
        "await-base", "back-up", "trim", "fetch", "produce"},
       true},
      // An erasure meets a base and a pass.
      {{"compact", "produce-many", "await-base", "back-up", "produce-many", "await-pass", "erase",
        "produce-many"},
       true},
      // A group and the sink are behind.
      {{"produce-many", "consume", "compact", "await-mirror", "stop-sink", "produce-many", "consume", "wait"},
       true},
      // A range is missing from the lake.
      {{"push", "await-mirror", "stop-sink", "push", "force-purge", "push", "keep-history"}},
  });
}

ActorNames draw_limit_story(Rng& rng) {
  return rng.pick<ActorNames>({
      // Pops and share fetches use up the limits, also across a seek and a change of the limits.
      {"push-everywhere", "contend", "set-pace", "push-everywhere", "work", "share-consume", "set-pace",
       "work"},
      {"push-everywhere", "produce-many", "set-pace", "consume", "seek", "consume", "work", "seek", "work"},
      // Every kind of producer meets a full queue.
      {"push", "kafka-transaction", "set-max-size", "produce-many", "timer", "push", "transact", "produce",
       "kafka-transaction", "consume", "push"},
      // A hold meets pops, share fetches and a redrive.
      {"hold", "produce-many", "reject", "exhaust", "consume", "redrive", "share-consume", "operate",
       "exhaust", "operate"},
      // Dead letters exceed their bounds.
      {"bound-dead-letters", "produce-many", "reject-all", "wait", "push", "reject-all", "redrive"},
      // Pops by namespace choose among queues.
      {"set-priority", "push-everywhere", "consume-by-label", "consume-by-label", "set-priority",
       "consume-by-label", "consume-by-label"},
  });
}

// An actor occurs as often as its weight says.
ActorNames draw_swarm(Rng& rng, std::span<const Actor> all) {
  ActorNames swarm{"push"};
  for (const Actor& actor : all)
    if (rng.chance(50)) swarm.insert(swarm.end(), actor.weight * rng.pick({1U, 1U, 4U}), actor.name);
  return swarm;
}

MixedPlan::Step draw_step(Rng& rng, const MixedPlan& plan, std::string_view actor, std::int64_t pause_us) {
  const MixedPlan::Queue& queue = plan.queues[rng.below(plan.queues.size())];
  return {rng.between(0, 2 * pause_us),
          std::string(actor),
          {queue.name, queue.partitions[rng.below(queue.partitions.size())]},
          kPoppingGroups[rng.chance(70) ? 0 : 1]};
}

MixedPlan::Script draw_script(Rng& rng, const MixedPlan& plan, const ActorNames& swarm, std::int64_t steps) {
  MixedPlan::Script script;
  while (std::ssize(script) < steps)
    script.push_back(draw_step(rng, plan, swarm[rng.below(swarm.size())], kScriptUs / steps));
  return script;
}

MixedPlan::Script script_of(const ActorNames& story, const MixedPlan& plan) {
  MixedPlan::Script script;
  const PartitionName where{plan.queues.front().name, plan.queues.front().partitions.front()};
  for (const std::string_view actor : story)
    script.push_back({0, std::string(actor), where, kPoppingGroups[0]});
  return script;
}

MixedPlan draw_mixed(Rng& rng, const Story& story) {
  MixedPlan plan;
  const std::uint64_t kinds = rng.below(story.needs_numbered ? 7 : 10);
  if (kinds < 7) plan.queues.push_back({"numbered", false});
  if (kinds >= 5) plan.queues.push_back({"keyed", true});
  for (MixedPlan::Queue& queue : plan.queues)
    for (int i = 0, count = rng.pick({1, 1, 2, 3}); i < count; ++i)
      queue.partitions.push_back(fmt::format("{}{}", queue.keyed ? "key-" : "", i));

  const ActorNames swarm = draw_swarm(rng, actors());
  const bool has_story = !story.steps.empty();
  for (auto left = has_story ? rng.between(0, 2) : rng.between(2, 3); left > 0; --left) {
    MixedPlan::Script script = draw_script(rng, plan, swarm, rng.pick({4, 8, 14}));
    script.insert(script.begin(), draw_step(rng, plan, rng.pick({"push", "produce"}), 0));
    if (rng.chance(60))
      script.insert(
          script.begin(),
          draw_step(rng, plan, rng.pick({"set-retention", "keep-history", "set-limit", "set-cleanup"}), 0));
    plan.scripts.push_back(std::move(script));
  }
  if (has_story) plan.scripts.push_back(script_of(story.steps, plan));
  plan.after_restore = draw_script(rng, plan, swarm, rng.pick({0, 4, 8}));
  // A node that starts from a copy of its volume holds timers back for 5 s.
  plan.restored_sink_away_us = rng.pick<std::int64_t>({0, 0, 6 * kSecondUs});
  return plan;
}

// Limits keep the other scripts from reaching some situations, so only some seeds have them.
void add_limits(Rng& rng, MixedPlan& plan) {
  plan.has_limits = true;
  const ActorNames story = rng.chance(70) ? draw_limit_story(rng) : ActorNames();
  const bool needs_two_queues = !story.empty() && story.front() == "set-priority";
  if (needs_two_queues && plan.queues.size() == 1) plan.queues.push_back({"other", true, {"key-0"}});
  for (MixedPlan::Queue& queue : plan.queues)
    if (queue.partitions.size() == 1 && rng.chance(60))
      queue.partitions.push_back(queue.keyed ? "key-1" : "1");

  const ActorNames swarm = draw_swarm(rng, limit_actors());
  MixedPlan::Script random = draw_script(rng, plan, swarm, rng.pick({3, 6}));
  for (const char* actor : {"set-pace", "set-max-size", "hold", "bound-dead-letters"})
    if (rng.chance(story.empty() ? 60 : 15)) random.insert(random.begin(), draw_step(rng, plan, actor, 0));
  plan.scripts.push_back(std::move(random));
  if (!story.empty()) plan.scripts.push_back(script_of(story, plan));
  if (rng.chance(50)) plan.after_restore.push_back(draw_step(rng, plan, swarm[rng.below(swarm.size())], 0));
}

// Files are small and checkpoints frequent, so that the log is rewritten within a history.
void draw_log_settings(std::uint64_t seed, Rng& rng, HistoryPlan& plan) {
  broker::Settings& broker = plan.node.broker;
  broker.logs.segment_bytes = rng.pick<std::uint64_t>({1024, 1024, 4096, 65536});
  broker.compaction.seal_age_us = kSecondUs;
  if (rng.chance(80)) broker.compaction.min_dead_pct = 0;
  broker.durable_every_us = rng.pick({200 * kMsUs, 500 * kMsUs});
  broker.retention.interval_us = 250 * kMsUs;
  broker.timers.tick_us = 400 * kMsUs;
  broker.cleaner.interval_us = 200 * kMsUs;
  broker.cleaner.block_bytes = rng.pick<std::size_t>({1, 1, 600, 1 << 18});
  if (rng.chance(25))
    broker.cleaner.keys_max = 3;
  else if (rng.chance(60))
    broker.cleaner.bytes_per_second = 50'000;  // so that faults and removals happen during a pass
  if (!plan.cluster) draw_eviction(seed, plan);
}

}  // namespace

std::size_t MixedPlan::steps() const {
  std::size_t count = after_restore.size();
  for (const Script& script : scripts) count += script.size();
  return count;
}

bool MixedPlan::erase_step(std::size_t number) {
  for (std::size_t i = 0; i <= scripts.size(); ++i) {
    Script& script = i < scripts.size() ? scripts[i] : after_restore;
    if (number < script.size()) {
      script.erase(script.begin() + static_cast<std::ptrdiff_t>(number));
      return true;
    }
    number -= script.size();
  }
  return false;
}

std::string to_string(const MixedPlan& plan) {
  std::string out;
  const auto print = [&out](std::string_view title, const MixedPlan::Script& script) {
    out += fmt::format("  {}:", title);
    for (const MixedPlan::Step& step : script)
      out += fmt::format(" {}({})", step.actor, step.where.partition);
    out += "\n";
  };
  for (const MixedPlan::Script& script : plan.scripts) print("script", script);
  print("after a restore", plan.after_restore);
  return out;
}

HistoryPlan make_mixed_plan(std::uint64_t seed, Nodes nodes) {
  Rng rng(seed, nodes == Nodes::one ? "mixed" : "mixed cluster");
  const Story story = rng.chance(50) ? draw_story(rng) : Story();
  MixedPlan mixed = draw_mixed(rng, story);
  const std::int64_t active_us = kScriptUs + rng.between(0, kSecondUs);
  HistoryPlan plan = maintained_lake_plan(rng, nodes, active_us);
  if (!plan.cluster) plan.active_us = active_us;
  plan.seed = seed;
  plan.encrypted = rng.chance(50);
  plan.bucket.denies = plan.degraded_bucket.denies = false;  // a sink that is denied rests for a minute
  if (!plan.cluster && rng.chance(80)) plan.node.sinks = 1;
  draw_log_settings(seed, rng, plan);

  // Most of the CPU time goes to the lake.
  plan.lake.sink->environment->max_window_us = rng.pick({300 * kMsUs, 600 * kMsUs});
  plan.lake.sink->node.discovery_interval_us = 300 * kMsUs;
  std::vector<std::string>& mirrored = plan.lake.sink->environment->queues;
  mirrored.clear();
  for (const MixedPlan::Queue& queue : mixed.queues)
    if (rng.chance(45) || (mirrored.empty() && !story.steps.empty())) mirrored.push_back(queue.name);
  if (mirrored.empty()) plan.lake.sink.reset();

  if (plan.cluster) draw_damaged_tails(seed, plan);
  if (Rng limits(seed, "mixed limits"); limits.chance(50)) add_limits(limits, mixed);
  mixed.avro = draw_registry(plan);
  mixed.disks_return = disks_return(plan);
  mixed.disks_rot =
      plan.cluster && std::ranges::any_of(plan.cluster->faults, [](const ClusterFault& fault) {
        return fault.kind >= ClusterFault::Kind::rot && fault.kind <= ClusterFault::Kind::damaged_tails;
      });
  plan.mixed = std::move(mixed);
  return plan;
}

}  // namespace queen::sim
