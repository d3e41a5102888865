// Each seed enables a random subset of the actors, with random weights (swarm testing: Groce et al., 2012).
// A situation that takes many steps in one order is too rare that way, so half of the seeds add a story.
#include "sim/plan.h"

#include "sim/mixed/actors.h"
#include "sim/models/shapes.h"
#include "sim/runtime/bounds.h"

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
      // Retention passes a group's cursor, and then its lease.
      {{"push", "consume-one", "produce-many", "produce-many", "keep-three", "await-removal", "stream",
        "consume"}},
      {{"keep-three", "push", "wait", "wait", "consume-slowly", "produce-many", "await-removal", "consume"}},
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
      // One queue cannot be read where its group starts, while another has a backlog.
      {"push-everywhere", "compact", "produce-many", "await-base", "subscribe-to-new", "move-subscription",
       "consume-by-label", "push-everywhere"},
  });
}

ActorNames draw_name_story(Rng& rng) {
  return rng.pick<ActorNames>({
      // A Kafka consumer group takes the name of a group with dead letters, before or after their redrive.
      {"produce-many", "reject-all", "delete-group", "commit-offset", "redrive"},
      {"produce-many", "reject-all", "redrive", "delete-group", "commit-offset"},
      // An erasure meets the rows of an earlier topic.
      {"produce-many", "await-mirror", "recreate-keyed", "produce", "erase"},
      // Offsets start again, while the sink is behind or the queue reads from the lake.
      {"keep-history", "produce-many", "await-mirror", "stop-sink", "push", "recreate", "keep-history",
       "push", "await-removal", "fetch"},
      // An erasure meets the rows that a deleted partition has left for the garbage collector.
      {"push", "stream", "delete-queue", "push", "erase"},
      // A deletion meets what is not yet a message, and a lease.
      {"push", "timer", "kafka-transaction", "consume-slowly", "recreate", "push"},
  });
}

ActorNames draw_shortage_story(Rng& rng) {
  const std::string_view fill = rng.pick({"fill-disk", "fill-memory"});
  return rng.pick<ActorNames>({
      // Retention waits for the sink, which must write to catch up.
      {"hold-for-sink", "stop-sink", "produce-many", fill},
      {"set-limit", "stop-sink", "produce-many", fill, "consume", "erase"},
      // Consumers and operators make room.
      {"produce-many", "reject", "timer", "kafka-transaction", fill, "consume", "share-consume", "redrive",
       "trim", "purge"},
      {"push", "await-mirror", "cut-sinks-off", "wait", "push"},
  });
}

// An actor occurs as often as its weight says.
ActorNames draw_swarm(Rng& rng, Theme theme) {
  ActorNames swarm{"push"};
  for (const Actor& actor : actors())
    if (actor.theme == theme && rng.chance(50))
      swarm.insert(swarm.end(), actor.weight * rng.pick({1U, 1U, 4U}), actor.name);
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

void add_partition(MixedPlan::Queue& queue) {
  queue.partitions.push_back(std::to_string(queue.partitions.size()));
}

MixedPlan::Restore draw_restore(Rng& rng, const MixedPlan& plan, const ActorNames& swarm) {
  // A node that starts from a copy of its volume holds timers back for 5 s.
  return {.script = draw_script(rng, plan, swarm, rng.pick({0, 4, 8})),
          .sink_away_us = rng.pick<std::int64_t>({0, 0, 6 * kSecondUs}),
          .accepts_loss = rng.chance(30)};
}

// Most histories have one restore. Some go back and forth between backups and the volumes that they replace.
void draw_restores(Rng& rng, MixedPlan& plan, const ActorNames& swarm) {
  using From = MixedPlan::Restore::From;
  plan.restores.push_back(draw_restore(rng, plan, swarm));
  if (rng.chance(65)) return;

  for (auto left = rng.between(1, 2); left > 0; --left) {
    plan.restores.back().crashes = rng.chance(50);
    plan.restores.push_back(draw_restore(rng, plan, swarm));
    plan.restores.back().from = rng.pick({From::first_backup, From::last_backup, From::lost_volume});
  }
}

MixedPlan draw_mixed(Rng& rng, const Story& story) {
  MixedPlan plan;
  const std::uint64_t kinds = rng.below(story.needs_numbered ? 7 : 10);
  if (kinds < 7) plan.queues.push_back({"numbered", QueueKind::numbered});
  if (kinds >= 5) plan.queues.push_back({"keyed", QueueKind::keyed});
  for (MixedPlan::Queue& queue : plan.queues)
    for (int left = rng.pick({1, 1, 2, 3}); left > 0; --left) add_partition(queue);

  const ActorNames swarm = draw_swarm(rng, Theme::core);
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
  draw_restores(rng, plan, swarm);
  return plan;
}

// Adds a random script of the theme's actors, and returns its number. A restored node may use one of them
// too.
std::size_t add_theme(Rng& rng, MixedPlan& plan, Theme theme, std::int64_t steps) {
  plan.themes.insert(theme);
  const ActorNames swarm = draw_swarm(rng, theme);
  if (rng.chance(50)) {
    MixedPlan::Script& restored = plan.restores[rng.below(plan.restores.size())].script;
    restored.push_back(draw_step(rng, plan, swarm[rng.below(swarm.size())], 0));
  }
  plan.scripts.push_back(draw_script(rng, plan, swarm, steps));
  return plan.scripts.size() - 1;
}

void add_limits(Rng& rng, MixedPlan& plan) {
  const ActorNames story = rng.chance(70) ? draw_limit_story(rng) : ActorNames();
  const bool needs_two_queues = std::ranges::count(story, "consume-by-label") > 0;
  if (needs_two_queues && plan.queues.size() == 1) plan.queues.push_back({"other", QueueKind::keyed, {"0"}});
  for (MixedPlan::Queue& queue : plan.queues)
    if (queue.partitions.size() == 1 && rng.chance(60)) add_partition(queue);
  plan.drains_by_label = needs_two_queues || rng.chance(20);

  MixedPlan::Script& random = plan.scripts[add_theme(rng, plan, Theme::limits, rng.pick({3, 6}))];
  for (const char* actor : {"set-pace", "set-max-size", "hold", "bound-dead-letters", "set-options"})
    if (rng.chance(story.empty() ? 60 : 15)) random.insert(random.begin(), draw_step(rng, plan, actor, 0));
  if (!story.empty()) plan.scripts.push_back(script_of(story, plan));
}

void add_services(Rng& rng, MixedPlan& plan) {
  add_theme(rng, plan, Theme::services, rng.pick({4, 8}));
  if (rng.chance(70)) return;

  // Few random steps find a dead letter.
  const ActorNames story{"push", "reject-all", "replay-dead-letter", "delete-dead-letter", "cancel-redrive"};
  plan.scripts.push_back(script_of(story, plan));
}

void add_shortages(Rng& rng, MixedPlan& plan) {
  add_theme(rng, plan, Theme::shortages, rng.pick({0, 1, 2}));
  if (rng.chance(70)) plan.scripts.push_back(script_of(draw_shortage_story(rng), plan));
}

void add_name_changes(Rng& rng, MixedPlan& plan) {
  add_theme(rng, plan, Theme::names, rng.pick({0, 2, 4}));
  if (rng.chance(60)) plan.scripts.push_back(script_of(draw_name_story(rng), plan));

  // A record that was meant for a numbered topic may reach a keyed one.
  for (MixedPlan::Queue& queue : plan.queues)
    while (queue.partitions.size() < kKafkaKeys) add_partition(queue);
}

// A node crashes with a record in a new partition that it has not mirrored. A backup stands in and moves the
// lake past that record, and then the node returns.
void add_returning_volume(Rng& rng, MixedPlan& plan) {
  using From = MixedPlan::Restore::From;
  MixedPlan::Queue& queue = plan.queues.front();
  if (queue.partitions.size() < kKafkaKeys) add_partition(queue);
  plan.scripts.push_back(script_of({"push", "back-up"}, plan));

  MixedPlan::Script last_words = script_of({"push", "await-mirror", "stop-sink", "push"}, plan);
  last_words.back().where.partition = queue.partitions.back();
  plan.restores = {{.script = std::move(last_words), .crashes = true},
                   {.script = script_of({"push"}, plan)},
                   {.from = From::lost_volume, .accepts_loss = rng.chance(30)}};
}

// Both actors take several seconds, so each has a script to itself.
void add_delivery(MixedPlan& plan) {
  plan.themes.insert(Theme::delivery);
  for (const char* actor : {"use-filter", "use-schedule"}) plan.scripts.push_back(script_of({actor}, plan));
}

// Each has random numbers of its own, so that a change to one leaves the others as they were.
void add_themes(std::uint64_t seed, MixedPlan& plan) {
  if (Rng rng(seed, "mixed volumes"); rng.chance(4)) add_returning_volume(rng, plan);
  if (Rng rng(seed, "mixed limits"); rng.chance(50)) add_limits(rng, plan);
  if (Rng rng(seed, "mixed services"); rng.chance(35)) add_services(rng, plan);
  if (Rng rng(seed, "mixed shortages"); rng.chance(15)) add_shortages(rng, plan);
  if (Rng rng(seed, "mixed names"); rng.chance(20)) add_name_changes(rng, plan);
  if (Rng rng(seed, "mixed delivery"); rng.chance(25)) add_delivery(plan);
}

// Automatic columns are on from the start, or an operator turns them on for a table that has rows. The story
// spreads its pushes over several windows, so that later shapes meet the columns of earlier ones.
void add_columns(Rng& rng, MixedPlan& plan, sink::UnitSettings& sink) {
  using enum sink::ColumnMode;
  plan.shape = first_shape(rng);
  sink.columns = rng.pick({automatic, automatic, new_tables, manual, manual});
  add_theme(rng, plan, Theme::columns, rng.pick({0, 1, 3}));

  ActorNames story{"push", "await-mirror", "push", "await-mirror", "push"};
  if (rng.chance(50)) story.insert(story.begin() + 3, "interrupt-new-tree");
  if (sink.columns == manual) story.insert(story.begin() + 2, "automate-columns");
  const MixedPlan::Queue& queue =
      *std::ranges::find(plan.queues, sink.queues.front(), &MixedPlan::Queue::name);
  for (MixedPlan::Step& step : plan.scripts.emplace_back(script_of(story, plan)))
    step.where = {queue.name, queue.partitions.front()};
}

// A mirrored queue has a latest table from the start, or gets one when it has a history. With no allowance
// for replaced files the table lags, so that maintenance meets messages which it has yet to apply.
void add_latest(Rng& rng, MixedPlan& plan, sink::SinkSettings& sink) {
  const std::vector<std::string>& mirrored = sink.environment->queues;
  const MixedPlan::Queue& queue =
      mirrored.empty() ? plan.queues.front()
                       : *std::ranges::find(plan.queues, mirrored.front(), &MixedPlan::Queue::name);
  if (rng.chance(40)) sink.node.replaced_bytes_allowed = 0;
  add_theme(rng, plan, Theme::latest, rng.pick({0, 0, 1, 3}));

  auto story = rng.pick<ActorNames>({
      {"produce-many", "await-mirror", "await-latest", "push", "erase", "produce", "push"},
      {"push", "produce-many", "await-mirror", "back-up", "produce", "await-latest", "erase", "push"},
      {"push", "back-up", "produce-many", "await-mirror", "await-latest", "produce", "push"},
      {"expire-table", "produce-many", "await-mirror", "push", "wait", "produce", "wait", "push",
       "await-expiry"},
      {"produce", "await-mirror", "push", "await-mirror", "produce", "compact-table", "push", "wait", "push"},
      // Messages are lost, and then an erasure meets two versions.
      {"produce-many", "await-mirror", "await-latest", "stop-sink", "push", "force-purge", "produce", "push",
       "await-mirror", "erase"},
      {"push", "await-mirror", "stop-sink", "produce", "force-purge", "push", "await-mirror",
       "acknowledge-gaps"},
  });
  if (plan.has(Theme::names) && rng.chance(30))
    story = {"produce-many", "await-mirror", "await-latest", "delete-queue", "drop-table", "wait", "push"};
  story.insert(story.begin() + rng.pick({0, 0, 2}), "request-latest");
  for (MixedPlan::Step& step : plan.scripts.emplace_back(script_of(story, plan)))
    step.where = {queue.name, queue.partitions[rng.below(queue.partitions.size())]};
}

// A history has a few keys and a few KB, and draw_bounds() seldom shrinks all of these together.
void draw_latest_bounds(Rng& rng, sink::Bounds& bounds) {
  const auto shrink = [&rng](auto& bound, std::initializer_list<std::int64_t> sizes) {
    const std::int64_t size = std::data(sizes)[rng.below(sizes.size())];
    if (rng.chance(40)) bound.shrink_to(std::min(size, static_cast<std::int64_t>(bound.get())));
  };
  shrink(bounds.latest_file_rows, {1, 2, 3});
  shrink(bounds.latest_run_bytes, {1, 2'000});
  shrink(bounds.latest_block_bytes, {1, 300});
  shrink(bounds.latest_backlog_bytes, {1, 5'000});
}

// A sync fails, the node restarts and goes on, and then the power fails. Unless the restart was a reboot, it
// has found what the sync dropped in the page cache.
void add_failed_sync(Rng& rng, HistoryPlan& plan) {
  const std::int64_t at_us = rng.between(0, kScriptUs / 2);
  plan.faults.push_back({.kind = Fault::Kind::disk_error,
                         .at_us = at_us,
                         .count = 1 + rng.below(6),
                         .variant = static_cast<std::uint32_t>(disk::RamOp::sync)});
  plan.faults.push_back({.kind = Fault::Kind::power,
                         .at_us = at_us + rng.between(kScriptUs / 4, kScriptUs / 2),
                         .variant = static_cast<std::uint32_t>(PowerLoss::clean)});
}

// The sink has the defaults of `--lake`. Messages expire and queues are deleted while it is behind, and it
// may not even have found the queue.
void add_lake_option(Rng& rng, MixedPlan& plan, sink::UnitSettings& sink) {
  plan.lake_option = sink.holds = sink.all_queues = true;
  sink.queues.clear();

  if (!plan.has(Theme::names)) add_name_changes(rng, plan);
  const auto story = rng.pick<ActorNames>({
      {"expire-log", "stop-sink", "produce-many", "consume", "wait", "push", "await-removal"},
      {"expire-jobs", "stop-sink", "push", "wait", "push", "await-removal", "push", "delete-queue"},
      {"push", "await-mirror", "stop-sink", "produce-many", "delete-queue", "push", "recreate", "push"},
      {"produce-many", "delete-queue"},
      {"push", "stop-sink", "push", "delete-queue", "back-up", "erase", "push"},
      {"expire-log", "stop-sink", "push", "recreate", "push", "give-up"},
  });
  plan.scripts.push_back(script_of(story, plan));
}

bool fills_disks(const HistoryPlan& plan) {
  if (!plan.cluster) return std::ranges::count(plan.faults, Fault::Kind::disk_full, &Fault::kind) > 0;
  return std::ranges::any_of(plan.cluster->faults, [](const ClusterFault& fault) {
    return fault.kind == ClusterFault::Kind::disk_full || fault.kind == ClusterFault::Kind::small_volume;
  });
}

// The scripts of the history, and then those of the restores.
template <class Plan>
auto all_scripts(Plan& plan) {
  std::vector<decltype(&plan.scripts.front())> all;
  for (auto& script : plan.scripts) all.push_back(&script);
  for (auto& restore : plan.restores) all.push_back(&restore.script);
  return all;
}

// Files are small and checkpoints frequent, so that the log is rewritten within a history.
void draw_log_settings(std::uint64_t seed, Rng& rng, HistoryPlan& plan) {
  broker::Settings& broker = plan.node.broker;
  broker.logs.segment_bytes = rng.pick<std::uint64_t>({1024, 1024, 4096, 65536});
  broker.reclamation.seal_age_us = kSecondUs;
  if (rng.chance(80)) broker.reclamation.min_dead_pct = 0;
  broker.durable_every_us = rng.pick({200 * kMsUs, 500 * kMsUs});
  broker.retention.interval_us = 250 * kMsUs;
  broker.timers.tick_us = 400 * kMsUs;
  broker.memory.limit_bytes = 1ULL << 30;  // see SimNode::memory_used_pct
  broker.memory.tenant_bytes_max = kGuestQuotaBytes;
  if (rng.chance(15)) broker.traces.retention_us = kSecondUs;
  broker.cleaner.interval_us = 200 * kMsUs;
  broker.cleaner.block_bytes = rng.pick<std::size_t>({1, 1, 600, 1 << 18});
  if (rng.chance(25))
    broker.cleaner.keys_max = 3;
  else if (rng.chance(60))
    broker.cleaner.bytes_per_second = 50'000;  // so that faults and removals happen during a pass
  if (!plan.cluster) draw_eviction(seed, plan);
}

}  // namespace

void MixedPlan::leave_out(Theme theme) {
  themes.erase(theme);
  const auto is_of_theme = [theme](const Step& step) {
    return std::ranges::find(actors(), step.actor, &Actor::name)->theme == theme;
  };
  for (Script* script : all_scripts(*this)) std::erase_if(*script, is_of_theme);
}

std::size_t MixedPlan::steps() const {
  std::size_t count = 0;
  for (const Script* script : all_scripts(*this)) count += script->size();
  return count;
}

bool MixedPlan::erase_step(std::size_t number) {
  for (Script* script : all_scripts(*this)) {
    if (number < script->size()) {
      script->erase(script->begin() + static_cast<std::ptrdiff_t>(number));
      return true;
    }
    number -= script->size();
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
  constexpr std::array kSources{"the first backup", "the last backup", "the lost volume"};
  for (const MixedPlan::Restore& restore : plan.restores)
    print(fmt::format("from {}{}", kSources.at(static_cast<std::size_t>(restore.from)),
                      restore.crashes ? ", until a crash" : ""),
          restore.script);
  return out;
}

HistoryPlan make_mixed_plan(std::uint64_t seed, Nodes nodes) {
  Rng rng(seed, nodes == Nodes::one ? "mixed" : "mixed cluster");
  const Story story = rng.chance(50) ? draw_story(rng) : Story();
  MixedPlan mixed = draw_mixed(rng, story);
  add_themes(seed, mixed);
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
  const bool needs_lake = !story.steps.empty() || mixed.has(Theme::shortages) || mixed.restores.size() > 1;
  for (const MixedPlan::Queue& queue : mixed.queues)
    if (rng.chance(45) || (mirrored.empty() && needs_lake)) mirrored.push_back(queue.name);
  if (mirrored.empty()) plan.lake.sink.reset();
  if (Rng columns(seed, "mixed shapes"); plan.lake.sink && columns.chance(35))
    add_columns(columns, mixed, *plan.lake.sink->environment);
  // `--lake` would also mirror the queues of connectors, whose lakes nobody continues after a restore.
  const bool has_connectors = seed % 11 == 7;
  if (Rng lake(seed, "mixed lake option"); plan.lake.sink && !has_connectors && lake.chance(25))
    add_lake_option(lake, mixed, *plan.lake.sink->environment);
  Rng latest(seed, "mixed latest");
  if (plan.lake.sink && latest.chance(50)) add_latest(latest, mixed, *plan.lake.sink);

  if (Rng sync(seed, "mixed failed sync"); !plan.cluster && sync.chance(20)) add_failed_sync(sync, plan);
  if (plan.cluster) draw_lossless_recovery(seed, plan);
  if (plan.cluster) draw_damaged_tails(seed, plan);
  Rng bounds(seed, "mixed bounds");
  draw_bounds(bounds, plan.node);
  if (mixed.has(Theme::latest)) draw_latest_bounds(latest, plan.node.sink_bounds);
  mixed.avro = draw_registry(plan);
  mixed.disks_fill = fills_disks(plan);
  mixed.disks_return = disks_return(plan);
  mixed.disks_rot =
      plan.cluster && std::ranges::any_of(plan.cluster->faults, [](const ClusterFault& fault) {
        return fault.kind >= ClusterFault::Kind::rot && fault.kind <= ClusterFault::Kind::damaged_tails;
      });
  plan.mixed = std::move(mixed);
  if (has_connectors) draw_postgres(plan);
  return plan;
}

}  // namespace queen::sim
