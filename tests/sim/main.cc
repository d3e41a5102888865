// The simulator's command line. See docs/internals/simulation.md.
#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <boost/core/demangle.hpp>
#include <charconv>
#include <cstdio>
#include <filesystem>
#include <map>
#include <set>
#include <sstream>
#include <string>

#include "mutations/mutation.h"
#include "sim/runner.h"
#include "sim/runtime/bounds.h"
#include "sim/shrink.h"
#include "support/source_dir.h"

namespace queen::sim {
namespace {

constexpr std::uint64_t kSeedsByDefault = 10'000, kClusterSeedsByDefault = 2'000, kSeedMax = 999'999'999'999;
constexpr std::uint64_t kCoverageHistoriesMin = 1000;  // a shorter run may miss a rare event
constexpr std::uint64_t kCommandHistoriesMin = 100;    // the default lane runs as many
constexpr std::uint64_t kTailHistoriesMin = 10;        // most of them repair a tail
constexpr int kShrinkTries = 400;
constexpr std::size_t kTraceLines = 40;

#ifdef QUEEN_MUTATIONS
constexpr bool kHasMutations = true;
#else
constexpr bool kHasMutations = false;
#endif

constexpr std::uint64_t kMutationSeedMax = 1000;    // each mutation must be detected by this seed
constexpr std::uint64_t kMutationSeedMedian = 200;  // and half of them by this one

struct Arguments {
  std::string seeds;
  double minutes = 0;
  std::int64_t replay = -1;
  std::string reductions;
  std::string mutation;
  Only only = Only::all;
  bool trace = false, no_shrink = false, mutations = false, with_controls = false, cluster = false;
  int jobs = 2;
  std::uint64_t twice_every = 101;  // prime, so that histories of every size are rerun
};

std::vector<std::string> split(const std::string& text) {
  std::vector<std::string> out;
  std::istringstream in(text);
  for (std::string one; std::getline(in, one, ',');) out.push_back(one);
  return out;
}

std::string join(const std::vector<std::string>& names) {
  std::string out;
  for (const auto& name : names) out += (out.empty() ? "" : ",") + name;
  return out;
}

void print_verdict(const HistoryPlan& plan, const Verdict& verdict, std::size_t lines) {
  std::printf("the plan: %zu queues, %ld producers of %ld pushes, %ld ms of work, %zu faults\n",
              plan.messages.queues.size(), plan.messages.producers, plan.messages.pushes,
              plan.active_us / 1000, plan.cluster ? plan.cluster->faults.size() : plan.faults.size());
  for (const auto& fault : plan.faults) std::printf("  fault: %s\n", to_string(fault).c_str());
  if (plan.cluster) std::printf("%s", to_string(*plan.cluster).c_str());
  if (plan.recovery) std::printf("%s", to_string(*plan.recovery).c_str());
  if (plan.mixed) std::printf("%s", to_string(*plan.mixed).c_str());
  if (plan.postgres) std::printf("%s", to_string(*plan.postgres).c_str());
  if (const std::string bounds = describe_bounds(plan.node); !bounds.empty())
    std::printf("  bounds: %s\n", bounds.c_str());
  std::string trace = verdict.trace;
  std::size_t from = trace.size();
  for (std::size_t i = 0; i <= lines && from != std::string::npos && from > 0; ++i)
    from = trace.rfind('\n', from - 1);
  if (lines != SIZE_MAX && from != std::string::npos) trace.erase(0, from + 1);
  std::printf("%s", trace.c_str());
  if (verdict.failed())
    std::printf("VIOLATED: %s: %s\n", verdict.rule.c_str(), verdict.what.c_str());
  else
    std::printf("ok, digest %016lx\n", verdict.digest);
}

int replay(const Arguments& arguments) {
  HistoryPlan plan = plan_of(static_cast<std::uint64_t>(arguments.replay), arguments.only);
  if (const auto unknown = apply_reductions(plan, split(arguments.reductions)); !unknown.empty()) {
    std::fprintf(stderr, "sim: unknown or inapplicable reduction %s\n", unknown.c_str());
    return 2;
  }
  const std::size_t lines = arguments.trace ? SIZE_MAX : kTraceLines;
  const Verdict verdict = arguments.trace ? run_history(plan, Trace::Keep::events, SIZE_MAX / 2)
                                          : run_in_subprocess(plan, Trace::Keep::events, 100'000);
  print_verdict(plan, verdict, lines);
  return verdict.failed() ? 1 : 0;
}

void explain(const Failure& failure, const Arguments& arguments) {
  HistoryPlan plan = plan_of(failure.seed, arguments.only);
  std::vector<std::string> reductions;
  // Require the same violation, because a different one may be a different bug.
  const auto fails = [&failure](const HistoryPlan& smaller) {
    const Verdict verdict = run_in_subprocess(smaller, Trace::Keep::nothing, 0);
    return verdict.failed() && verdict.rule.starts_with(failure.rule);
  };
  if (!arguments.no_shrink) reductions = shrink(plan, fails, kShrinkTries);
  apply_reductions(plan, reductions);
  print_verdict(plan, run_in_subprocess(plan, Trace::Keep::events, 100'000), kTraceLines);
  std::printf("again: scripts/test sim%s --replay %lu%s%s%s%s\n",
              plan.recovery                   ? " --only recovery"
              : plan.placement                ? " --only placement"
              : plan.mixed                    ? (plan.cluster ? " --only mixed --cluster" : " --only mixed")
              : plan.postgres                 ? " --only postgres"
              : plan.state.kafka              ? " --only kafka"
              : plan.lake.lifecycle           ? " --only lifecycle"
              : arguments.only == Only::tails ? " --only tails"
              : plan.cluster                  ? " --cluster"
                                              : "",
              failure.seed, reductions.empty() ? "" : " --reductions ", join(reductions).c_str(),
              arguments.mutation.empty() ? "" : " --mutation ", arguments.mutation.c_str());
}

void print(const RunReport& report) {
  const SinkScenarioCounts& sink = report.sink_scenarios;
  std::printf(
      "%lu histories in %.1f s (%.1f s of CPU: %.0f per core-second), %.0f times real time\n"
      "  %lu with a sink: %lu with a deleted queue, %lu with changed settings (%lu the prefix),\n"
      "    %lu with a restored backup (%lu behind the bucket), %lu with lost records,\n"
      "    %lu with a redo that waited, %lu with records removed before a baseline was stored,\n"
      "    %lu with an Iceberg table (%lu adopted several windows at once)\n"
      "  %lu boots, %lu messages, %lu calls, %lu responses, %lu steps; %lu ran "
      "twice\n"
      "  digest of all: %016lx\n",
      report.histories, report.seconds, report.cpu_seconds,
      static_cast<double>(report.histories) / report.cpu_seconds,
      static_cast<double>(report.virtual_us) / 1e6 / report.cpu_seconds, report.with_sink, sink.queue_deleted,
      sink.settings_changed, sink.prefix_changed, sink.backup_restored, sink.bucket_ahead, sink.records_lost,
      sink.redo_waited, sink.before_baseline, sink.with_table, sink.table_adopted, report.boots,
      report.messages, report.calls, report.responses, report.steps, report.twice, report.digest);
  std::printf("  controls: %s\n", to_string(report.control_counts).c_str());
}

// Returns false if a long run never reached one of the situations.
bool print_coverage(const RunReport& report, Only only) {
  bool covered = true;
  for (std::size_t event = 0; event < kClusterEventNames.size(); ++event) {
    const std::uint64_t count = report.cluster_counts.of[event];
    const auto kind = static_cast<ClusterEvent>(event);
    const Only family = kind >= ClusterEvent::recovery          ? Only::recovery
                        : kind >= ClusterEvent::replica_deleted ? Only::placement
                        : kind >= ClusterEvent::tail_repair     ? Only::tails
                                                                : Only::cluster;
    const bool wanted = kind != ClusterEvent::damage_excused && family == only;
    if (!wanted && count == 0) continue;
    const std::uint64_t enough =
        kind == ClusterEvent::tail_repair ? kTailHistoriesMin : kCoverageHistoriesMin;
    const bool missing = wanted && count == 0 && report.histories >= enough;
    std::printf("  %9lu %s%s\n", count, kClusterEventNames[event], missing ? ": NOT COVERED" : "");
    covered = covered && !missing;
  }
  return covered;
}

bool print_lifecycle_coverage(const RunReport& report) {
  const SinkScenarioCounts& sink = report.sink_scenarios;
  const bool covered = report.histories < kCoverageHistoriesMin ||
                       std::min({sink.compacted, sink.expired, sink.erased, sink.swept, sink.table_adopted,
                                 sink.read_from_lake, sink.waited_for_schemas, sink.redo_decoded,
                                 sink.decoded_late, sink.erased_decoded}) > 0;
  std::printf(
      "  files were compacted in %lu, expired in %lu, erased in %lu and deleted in %lu;\n"
      "  %lu rebuilt a maintained table, and %lu fetched from the bucket;\n"
      "  with schemas, %lu waited, %lu redid a window, %lu filled older rows and %lu erased%s\n",
      sink.compacted, sink.expired, sink.erased, sink.swept, sink.table_adopted, sink.read_from_lake,
      sink.waited_for_schemas, sink.redo_decoded, sink.decoded_late, sink.erased_decoded,
      covered ? "" : ": NOT COVERED");
  return covered;
}

// Returns false if no history planned one of the commands. A new command therefore needs an actor.
bool print_unplanned_commands(const MixedCounts& counts) {
  using namespace boost::mp11;
  bool covered = true;
  mp_for_each<mp_transform<mp_identity, mp_rename<MixedCounts::Commands, mp_list>>>(
      [&]<class Body>(mp_identity<Body>) {
        if (counts.planned[Body::kCommandId] > 0) return;
        std::printf("  no actor in tests/sim/mixed/actors caused a %s: NOT COVERED\n",
                    boost::core::demangle(typeid(Body).name()).c_str());
        covered = false;
      });
  return covered;
}

bool print_mixed_coverage(const RunReport& report, Only only) {
  bool covered = true;
  if (only == Only::mixed && report.histories >= kCommandHistoriesMin)
    covered = print_unplanned_commands(report.mixed_counts);
  for (std::size_t event = 0; event < kMixedEventNames.size(); ++event) {
    const std::uint64_t count = report.mixed_counts.of[event];
    const auto kind = static_cast<MixedEvent>(event);
    const bool of_connectors = kind >= MixedEvent::transaction_resumed;
    if (only == Only::postgres && !of_connectors) continue;
    const bool wanted = of_connectors ? only == Only::postgres
                                      : only == Only::mixed || (only == Only::mixed_cluster &&
                                                                kind != MixedEvent::volume_restored);
    const bool missing = wanted && count == 0 && report.histories >= kCoverageHistoriesMin;
    std::printf("  %9lu %s%s\n", count, kMixedEventNames[event], missing ? ": NOT COVERED" : "");
    covered = covered && !missing;
  }
  return covered;
}

std::optional<std::uint64_t> seed_of(std::string_view text) {
  std::uint64_t seed = 0;
  const auto [end, error] = std::from_chars(text.begin(), text.end(), seed);
  if (error != std::errc() || end != text.end() || seed > kSeedMax) return std::nullopt;
  return seed;
}

// Parses `A..B` or `A`, or applies the default range. Returns false if the text is invalid.
bool parse_seeds(const Arguments& arguments, RunOptions& options) {
  const std::string_view text = arguments.seeds;
  options.last =
      arguments.cluster || arguments.only == Only::cluster ? kClusterSeedsByDefault : kSeedsByDefault;
  if (arguments.minutes > 0) options.last = kSeedMax;
  if (text.empty()) return true;
  const auto dots = text.find("..");
  const auto first = seed_of(text.substr(0, dots));
  const auto last = dots == std::string_view::npos ? first : seed_of(text.substr(dots + 2));
  if (!first || !last || *first > *last) return false;
  options.first = *first;
  options.last = *last;
  return true;
}

int run(const Arguments& arguments) {
  RunOptions options;
  if (!parse_seeds(arguments, options)) {
    std::fprintf(stderr, "sim: --seeds %s is not A..B with A <= B <= %lu\n", arguments.seeds.c_str(),
                 kSeedMax);
    return 2;
  }
  options.only = arguments.only;
  options.with_controls = arguments.with_controls;
  if (arguments.minutes > 0) options.seconds_max = static_cast<std::int64_t>(arguments.minutes * 60);
  options.jobs = arguments.jobs;
  options.twice_every = arguments.twice_every;
  std::printf("sim: seeds %lu..%lu\n", options.first, options.last);
  const RunReport report = run_seeds(options);
  print(report);
  if (options.only == Only::placement) print_mixed_coverage(report, options.only);
  const bool covered = options.only >= Only::mixed ? print_mixed_coverage(report, options.only)
                       : options.only == Only::lifecycle
                           ? print_lifecycle_coverage(report)
                           : options.only < Only::cluster || options.only > Only::recovery ||
                                 print_coverage(report, options.only);
  for (const auto& failure : report.failures)
    std::printf("seed %lu: %s: %s\n", failure.seed, failure.rule.c_str(), failure.what.c_str());
  if (report.failures.empty()) {
    std::printf("sim: %lu passed, 0 failed\n", report.histories);
    return covered ? 0 : 1;
  }
  explain(report.failures.front(), arguments);
  return 1;
}

std::set<std::string> mutation_names() {
  std::set<std::string> names;
  for (const auto& file : std::filesystem::directory_iterator(source_dir() + "/tests/mutations"))
    if (file.path().extension() == ".patch") names.insert(file.path().stem());
  return names;
}

// Prints the first seed that detects each mutation.
int detect_mutations(const Arguments& arguments) {
  std::vector<std::uint64_t> seeds;
  bool all = true;
  for (const std::string& mutation : mutation_names()) {
    if (!arguments.mutation.empty() && arguments.mutation != mutation) continue;
    RunOptions options;
    if (mutation.starts_with("cluster_")) options.only = Only::cluster;
    if (mutation.starts_with("tails_")) options.only = Only::tails;
    if (mutation.starts_with("placement_")) options.only = Only::placement;
    if (mutation.starts_with("recovery_")) options.only = Only::recovery;
    if (mutation.starts_with("kafka_")) options.only = Only::kafka;
    if (mutation.starts_with("lifecycle_")) options.only = Only::lifecycle;
    if (mutation.starts_with("mixed_")) options.only = Only::mixed;
    if (mutation.starts_with("postgres_")) options.only = Only::postgres;
    if (arguments.only >= Only::cluster && options.only != arguments.only) continue;
    options.last = kMutationSeedMax;
    options.jobs = arguments.jobs;
    options.failures_max = 1;
    const RunReport report = run_seeds(options, [mutation] { active_mutation = mutation; });
    const bool found = !report.failures.empty();
    all = all && found;
    seeds.push_back(found ? report.failures.front().seed : kMutationSeedMax + 1);
    std::printf("%-38s %s\n", mutation.c_str(),
                found ? fmt::format("seed {:4}  {}", seeds.back(), report.failures.front().rule).c_str()
                      : "NOT FOUND");
    std::fflush(stdout);
  }
  if (seeds.empty()) return 2;
  std::sort(seeds.begin(), seeds.end());
  const std::uint64_t median = seeds[seeds.size() / 2];
  std::printf("%zu mutations, %s within %lu seeds, the median at seed %lu (at most %lu)\n", seeds.size(),
              all ? "each" : "NOT each", kMutationSeedMax, median, kMutationSeedMedian);
  return all && median <= kMutationSeedMedian ? 0 : 1;
}

}  // namespace
}  // namespace queen::sim

int main(int argc, char** argv) {
  using namespace queen::sim;
  CLI::App app{"Runs seeded histories of a node or a cluster, its sinks and a bucket"};
  Arguments arguments;
  app.add_option(
      "--seeds", arguments.seeds,
      "A..B, both inclusive; else 1..10000 (1..2000 with --cluster), or as many as --minutes allow");
  app.add_option("--minutes", arguments.minutes, "Stop after this many minutes; 0: when all seeds have run");
  app.add_option("--replay", arguments.replay, "Run one seed and print the end of its trace");
  app.add_option("--reductions", arguments.reductions,
                 "With --replay: the reductions printed by a failing run");
  app.add_flag("--trace", arguments.trace, "With --replay: print the whole trace");
  app.add_flag("--no-shrink", arguments.no_shrink, "Do not shrink the first failing history");
  app.add_option("--jobs", arguments.jobs, "Processes")->capture_default_str()->check(CLI::Range(1, 64));
  app.add_option("--twice", arguments.twice_every, "Rerun every Nth seed to check determinism; 0 disables")
      ->capture_default_str();
  const std::map<std::string, Only> kinds{
      {"all", Only::all},           {"small", Only::small},      {"sink", Only::sink},
      {"cluster", Only::cluster},   {"kafka", Only::kafka},      {"lifecycle", Only::lifecycle},
      {"mixed", Only::mixed},       {"tails", Only::tails},      {"placement", Only::placement},
      {"recovery", Only::recovery}, {"postgres", Only::postgres}};
  app.add_option("--only", arguments.only,
                 "Run only histories of this kind: small (a node alone), sink, all; or kafka, lifecycle, "
                 "mixed, cluster, tails, placement, recovery, postgres")
      ->transform(CLI::CheckedTransformer(kinds));
  app.add_flag("--cluster", arguments.cluster,
               "Run histories of three and five nodes: mixed ones with --only mixed, else as --only cluster");
  app.add_flag("--with-controls", arguments.with_controls, "Run only histories with the controls workload");
  app.add_flag("--mutations", arguments.mutations, "Print the first seed that detects each mutation");
  app.add_option("--mutation", arguments.mutation, "Run with this mutation enabled");
  CLI11_PARSE(app, argc, argv);
  if (arguments.cluster && (arguments.only < Only::tails || arguments.only > Only::recovery))
    arguments.only = arguments.only == Only::mixed ? Only::mixed_cluster : Only::cluster;
  if (!kHasMutations && (arguments.mutations || !arguments.mutation.empty())) {
    std::fprintf(stderr, "sim: this build has no mutations; use scripts/test sim --mutations\n");
    return 2;
  }
  if (!arguments.mutation.empty() && !mutation_names().contains(arguments.mutation)) {
    std::fprintf(stderr, "sim: there is no tests/mutations/%s.patch\n", arguments.mutation.c_str());
    return 2;
  }
  if (arguments.mutations) return detect_mutations(arguments);
  queen::active_mutation = arguments.mutation;
  return arguments.replay >= 0 ? replay(arguments) : run(arguments);
}
