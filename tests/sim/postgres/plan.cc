#include "sim/plan.h"

#include <boost/describe/enum_to_string.hpp>

namespace queen::sim {
namespace {

using Incident = PostgresPlan::Incident;

pg::LinkFaults draw_links(Rng& rng, std::int64_t slow_us_max) {
  return {.delay_us_max = rng.pick({kMsUs, 4 * kMsUs, 12 * kMsUs}),
          .slow_permille = rng.pick<std::uint64_t>({0, 10, 30}),
          .slow_us_max = slow_us_max,
          .lost_permille = rng.pick<std::uint64_t>({0, 0, 3, 10})};
}

// Bundles and chunks are small, so that a few rows are split as millions are in production.
void draw_source(Rng& rng, PostgresPlan& plan) {
  using enum postgres::PartitionBy::Kind;
  plan.layout.kind = rng.pick({key, key, hash, hash, single});
  if (plan.layout.kind == hash) plan.layout.partitions = rng.pick({2, 3});
  plan.has_outbox = rng.chance(60);
  plan.deduplicates = plan.has_outbox && rng.chance(30);

  plan.source.snapshot_chunk_rows = rng.pick<std::uint32_t>({1, 2, 4, 100});
  plan.source.max_bundle_messages = rng.pick<std::uint32_t>({1, 3, 8, 1000});
  plan.source.linger_ms = rng.pick({0, 20, 100});
  plan.source.heartbeat_seconds = 1;
  plan.source.fill_unchanged = rng.chance(70);
}

// A slow statement outlasts a lease.
void draw_sinks(Rng& rng, PostgresPlan& plan) {
  using enum postgres::SinkMode;
  const auto add = [&](postgres::SinkMode mode) {
    postgres::SinkSettings& sink = plan.sinks.emplace_back();
    sink.mode = mode;
    sink.batch = rng.pick<std::uint32_t>({2, 5, 500});
    sink.workers = rng.pick<std::uint32_t>({1, 1, 2});
    sink.lease_seconds = rng.pick({1, 2});
    sink.max_attempts = rng.pick<std::uint32_t>({1, 2});
  };
  if (rng.chance(45)) add(cdc);
  if (plan.has_outbox && rng.chance(60)) add(rng.pick({append, sql}));

  plan.has_poison = !plan.sinks.empty() && rng.chance(40);
  plan.target_links = draw_links(rng, 1500 * kMsUs);
}

void draw_incidents(Rng& rng, PostgresPlan& plan, std::int64_t active_us) {
  using enum Incident::Kind;
  const auto add = [&](Incident::Kind kind) {
    const std::int64_t us = rng.between(kMsUs, rng.pick({100 * kMsUs, 500 * kMsUs, kSecondUs}));
    plan.incidents.push_back({.kind = kind, .at_us = rng.between(0, active_us - us), .us = us});
  };

  for (auto left = rng.between(0, 4); left > 0; --left)
    add(rng.pick({crash_source, crash_source, stall_stream, stall_connectors, fill_queues, disable, resync,
                  resync_table, recreate}));
  for (auto left = plan.sinks.empty() ? 0 : rng.between(0, 2); left > 0; --left)
    add(rng.pick({crash_target, seek_back, restore_target, restore_target}));
  // A sink in the mode `cdc` takes the events of only one table.
  const bool has_replica =
      std::ranges::count(plan.sinks, postgres::SinkMode::cdc, &postgres::SinkSettings::mode) > 0;
  if (!has_replica && rng.chance(60)) add(add_table);

  // Most histories have none of these, because they excuse the report of a gap.
  if (rng.chance(35))
    add(rng.pick({drop_slot, advance_slot, invalidate_slot, restore_source, restore_source, restore_source}));
}

pg::Migration draw_silent_migration(Rng& rng) {
  using enum pg::Command;
  using enum pg::Moment;
  if (rng.chance(20)) return {rng.pick({passing_swap, passing_names}), rng.pick({before_chunk, before_fill})};
  if (rng.chance(20)) return {rng.pick({passing_column, passing_leaf, passing_label}), any};
  if (rng.chance(20)) return {rng.pick({truncate_leaf, unlog_leaf, unlog_leaf}), before_check};

  const auto command = static_cast<pg::Command>(
      rng.between(static_cast<std::int64_t>(truncate), static_cast<std::int64_t>(unpublish)));
  return {command, rng.pick({any, any, any, slot_made, before_check, before_check, after_check, before_chunk,
                             before_fill, after_read})};
}

// A repair corrects every earlier fault, and so hides it from the checks of the tables. Many histories
// therefore have none, and most of the others have one.
void draw_migrations(Rng& rng, PostgresPlan& plan, std::int64_t active_us) {
  using enum pg::Command;
  const auto add = [&](pg::Migration migration) {
    migration.is_of_extras = plan.has(Incident::Kind::add_table) && rng.chance(30);
    const bool meets_start = migration.moment == pg::Moment::slot_made ||
                             (migration.moment == pg::Moment::before_chunk && rng.chance(70)) ||
                             (migration.moment == pg::Moment::before_check && rng.chance(40));
    plan.incidents.push_back({.kind = Incident::Kind::migrate,
                              .at_us = meets_start ? 0 : rng.between(0, active_us),
                              .migration = migration});
  };
  plan.has_partitions = rng.chance(40);

  // A new column and a new file between the same two checks are rightly taken for a default.
  const pg::Command either = rng.pick({vacuum, add_nullable});
  for (int left = rng.pick({0, 0, 0, 1, 3}); left > 0; --left)
    add({rng.pick({either, either, either, widen, add_label, add_empty_leaf})});
  for (int left = rng.pick({0, 0, 0, 0, 1, 1, 1, 1, 2, 5}); left > 0; --left) add(draw_silent_migration(rng));
}

// A standby is away for longer than a source waits after an error, so a commit that one session has streamed
// is still invisible to the copy of the next.
void add_absent_standby(PostgresPlan& plan) {
  plan.rows = 6;
  plan.invisible_pct = 30;
  plan.invisible_us_max = 1500 * kMsUs;
  plan.source.linger_ms = 0;
  plan.source.snapshot_chunk_rows = 1;
  plan.source_links = {.delay_us_max = 12 * kMsUs, .lost_permille = 20};
}

// The race for which one rule of the repair exists, in a history in which no other repair hides its outcome.
void add_repair_race(Rng& rng, PostgresPlan& plan, std::uint64_t turn) {
  using enum pg::Command;
  using enum pg::Moment;
  struct Race {
    pg::Migration migration;
    bool meets_start = false;
    int times = 1;
  };
  constexpr std::array kRaces{Race{{truncate_leaf, before_check}},
                              Race{{truncate_leaf, before_check}, /*meets_start=*/true},
                              Race{{passing_swap, before_chunk}, /*meets_start=*/true},
                              Race{{passing_swap, before_fill}, /*meets_start=*/false, /*times=*/4},
                              Race{{passing_column, any}},
                              Race{{passing_label, any}},
                              Race{{passing_leaf, any}}};
  const Race& race = kRaces.at(turn % kRaces.size());

  plan.rows = 20;
  plan.source.fill_unchanged = true;
  // The notes of a chunk's leaves would reveal a swap too.
  plan.has_partitions = race.migration.command != passing_swap;
  std::erase_if(plan.incidents,
                [](const Incident& incident) { return incident.kind >= Incident::Kind::migrate; });
  for (int left = race.times; left > 0; --left)
    plan.incidents.push_back({.kind = Incident::Kind::migrate,
                              .at_us = race.meets_start ? 0 : rng.between(500 * kMsUs, 1200 * kMsUs),
                              .migration = race.migration});
}

// Likewise for a rule of the sweep.
void add_sweep_race(Rng& rng, PostgresPlan& plan, std::uint64_t turn) {
  using enum PostgresPlan::SweepRace;
  plan.sweep_race = turn % 2 == 0 ? session_ends : row_returns;
  plan.rows = 20;
  plan.has_partitions = true;
  plan.has_poison = false;

  postgres::SinkSettings replica;
  replica.mode = postgres::SinkMode::cdc;
  replica.workers = 2;
  replica.lease_seconds = 2;
  plan.sinks = {replica};

  std::erase_if(plan.incidents,
                [](const Incident& incident) { return incident.kind >= Incident::Kind::add_table; });
  plan.incidents.push_back({.kind = Incident::Kind::migrate,
                            .at_us = rng.between(800 * kMsUs, 1500 * kMsUs),
                            .migration = {pg::Command::truncate_leaf, pg::Moment::any}});
}

// A queue with the events of two tables can have no latest table.
void add_lake(Rng& rng, HistoryPlan& plan) {
  sink::UnitSettings& unit = *plan.lake.sink->environment;
  unit.holds = unit.all_queues = true;
  unit.queues.clear();
  unit.max_window_us = rng.pick({100 * kMsUs, 300 * kMsUs});
  plan.bucket.denies = plan.degraded_bucket.denies = false;  // a sink that is denied rests for a minute
  if (rng.chance(50)) plan.node.sink_bounds.latest_file_rows.shrink_to(rng.pick({2, 8}));
  if (rng.chance(20)) plan.node.sink_bounds.latest_run_bytes.shrink_to(2'000);
  if (rng.chance(30)) plan.node.sink_bounds.latest_backlog_bytes.shrink_to(1);

  PostgresPlan& postgres = *plan.postgres;
  postgres.lake_bucket = unit.bucket;
  if (rng.chance(60)) postgres.source.max_bundle_messages = 1000;
  std::erase_if(postgres.incidents,
                [](const Incident& one) { return one.kind == Incident::Kind::add_table; });
  for (Incident& incident : postgres.incidents) incident.migration.is_of_extras = false;
}

// The faults of lake maintenance are mostly those of its sinks. A source's rules need changes of the owner.
void add_owner_faults(Rng& rng, HistoryPlan& plan) {
  std::erase_if(plan.faults, [&plan](const Fault& fault) {
    return !plan.lake.sink && (fault.kind == Fault::Kind::sink_freeze || fault.kind == Fault::Kind::bucket);
  });
  if (!plan.cluster) return;

  using enum ClusterFault::Kind;
  for (auto left = rng.between(1, 3); left > 0; --left)
    plan.cluster->faults.push_back({.kind = rng.pick({pause, pause, isolate, mute, crash}),
                                    .target = ClusterFault::Target::leader,
                                    .at_us = rng.between(300 * kMsUs, plan.active_us),
                                    .us = rng.between(200 * kMsUs, 900 * kMsUs)});
}

}  // namespace

std::string_view name_of(PostgresPlan::Incident::Kind kind) {
  constexpr std::array kNames{"crash_source",    "crash_target",   "stall_stream",   "stall_connectors",
                              "late_start",      "fill_queues",    "seek_back",      "disable",
                              "add_table",       "migrate",        "restore_target", "resync_table",
                              "resync",          "recreate",       "drop_slot",      "advance_slot",
                              "invalidate_slot", "restore_source", "restore_broker"};
  static_assert(kNames.size() == static_cast<std::size_t>(Incident::Kind::restore_broker) + 1);
  return kNames.at(static_cast<std::size_t>(kind));
}

std::string to_string(const PostgresPlan& plan) {
  constexpr std::array kLayouts{"key", "columns", "single", "hash"};
  std::string out = fmt::format("  a source by {}{}, with chunks of {} and bundles of {}; {} sinks{}\n",
                                kLayouts.at(static_cast<std::size_t>(plan.layout.kind)),
                                plan.has_outbox ? " and an outbox" : "", plan.source.snapshot_chunk_rows,
                                plan.source.max_bundle_messages, plan.sinks.size(),
                                plan.has_poison ? " that meet poison" : "");
  for (const Incident& incident : plan.incidents) {
    using boost::describe::enum_to_string;
    const std::string detail = incident.kind == Incident::Kind::migrate
                                   ? fmt::format("{}, {}", enum_to_string(incident.migration.command, ""),
                                                 enum_to_string(incident.migration.moment, ""))
                                   : fmt::format("{} us", incident.us);
    out += fmt::format("  incident: {} at {} us ({})\n", name_of(incident.kind), incident.at_us, detail);
  }
  return out;
}

void draw_postgres(HistoryPlan& plan) {
  Rng rng(plan.seed, "postgres");
  PostgresPlan& postgres = plan.postgres.emplace();
  postgres.rows = rng.pick({0, 6, 12, 20});
  postgres.writers = rng.pick({1, 2, 3});
  postgres.pause_us_max = rng.pick({60 * kMsUs, 150 * kMsUs, 600 * kMsUs}) * postgres.writers;
  postgres.invisible_pct = rng.pick<std::uint64_t>({0, 20, 60});
  postgres.source_links = draw_links(rng, 300 * kMsUs);

  draw_source(rng, postgres);
  draw_sinks(rng, postgres);
  draw_incidents(rng, postgres, std::min(plan.active_us, 3 * kSecondUs));
  draw_migrations(rng, postgres, std::min(plan.active_us, 3 * kSecondUs));
}

HistoryPlan make_postgres_plan(std::uint64_t seed) {
  Rng rng(seed, "postgres nodes");
  const Nodes nodes = seed % 4 == 0 ? Nodes::cluster : Nodes::one;
  HistoryPlan plan = maintained_lake_plan(rng, nodes, rng.between(2 * kSecondUs, 3 * kSecondUs));
  plan.seed = seed;
  plan.encrypted = rng.chance(30);
  Rng lake(seed, "postgres lake");
  if (lake.chance(70)) plan.lake.sink.reset();
  add_owner_faults(rng, plan);
  draw_postgres(plan);
  if (seed % 8 == 7) add_absent_standby(*plan.postgres);
  if (seed % 8 == 3) add_repair_race(rng, *plan.postgres, seed / 8);
  if (seed % 16 == 5) add_sweep_race(rng, *plan.postgres, seed / 16);
  if (plan.lake.sink) add_lake(lake, plan);

  if (nodes == Nodes::one && rng.chance(20))
    plan.postgres->incidents.push_back({.kind = Incident::Kind::restore_broker,
                                        .at_us = rng.between(0, kSecondUs),
                                        .us = rng.between(100 * kMsUs, 800 * kMsUs)});
  if (nodes == Nodes::cluster && rng.chance(50))
    plan.postgres->incidents.push_back({.kind = Incident::Kind::late_start,
                                        .at_us = rng.between(0, kSecondUs),
                                        .us = rng.between(500 * kMsUs, kSecondUs)});
  return plan;
}

}  // namespace queen::sim
