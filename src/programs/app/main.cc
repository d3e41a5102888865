// Entry point of the broker.
#include <fmt/format.h>
#include <pthread.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <functional>
#include <thread>

#include "app/heap_trimmer.h"
#include "app/join.h"
#include "app/node.h"
#include "app/process.h"
#include "app/restart.h"
#include "app/start_log.h"
#include "base/core_scrub.h"
#include "base/crash_points.h"
#include "base/text.h"
#include "config/report.h"
#include "disk/mapped_reads.h"

namespace queen::app {
namespace {

// Blocks both signals and ignores SIGPIPE. Call before starting any thread, so that all inherit the mask.
sigset_t block_stop_signals() {
  std::signal(SIGPIPE, SIG_IGN);
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGINT);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  return signals;
}

// Waits for one of `signals` and returns its number.
int wait_for_stop(const sigset_t& signals) {
  int number = 0;
  while (sigwait(&signals, &number) != 0) {
  }
  return number;
}

// Returns a function that any thread may call to end the calling thread's wait_for_stop(), even before it
// starts.
// The signal is directed at one thread, so it never counts as the second signal of exit_on_next_signal().
std::function<void()> stop_trigger() {
  // NOLINTNEXTLINE(bugprone-bad-signal-to-kill-thread): the signal is blocked, and the thread waits for it
  return [waiter = pthread_self()] { pthread_kill(waiter, SIGTERM); };
}

// Waits for half a second. Returns false if one of `signals` arrives first.
bool pause_unless_stopped(const sigset_t& signals) {
  constexpr timespec kPause{.tv_sec = 0, .tv_nsec = 500'000'000};
  return sigtimedwait(&signals, nullptr, &kPause) < 0;
}

// Makes the next stop signal exit the process immediately with status 1.
void exit_on_next_signal(const sigset_t& signals) {
  std::thread([signals] {
    wait_for_stop(signals);
    _exit(1);
  }).detach();
}

Host this_host() {
  char name[256] = {};
  return {gethostname(name, sizeof name - 1) == 0 ? name : "", std::thread::hardware_concurrency(),
          memory_limit("", machine_memory_bytes())};
}

// Descriptors reserved for the store, pipes, S3 connections and log rotation.
constexpr std::uint64_t kReservedDescriptors = 128;
// Reserved for the store and the peer connections of each further Raft group.
constexpr std::uint64_t kGroupDescriptors = 64;

constexpr int kExitStartupError = 1;
constexpr int kExitUnknownCrashPoint = 2;
constexpr int kExitRestart = 75;     // EX_TEMPFAIL: the supervisor must start the process again
constexpr int kRestartInPlace = -1;  // not an exit status: run() asks main() for a new boot

// Returns vm.max_map_count, or the kernel's default if it cannot be read.
std::uint64_t map_limit() {
  std::uint64_t limit = 0;
  std::ifstream("/proc/sys/vm/max_map_count") >> limit;
  return limit > 0 ? limit : 65530;
}

int fatal(Logger log, const std::string& text, int status = kExitStartupError) {
  log.error("FATAL: " + text);
  return status;
}

struct Options {
  config::Variables flags;  // by the name of the setting that they override
  std::optional<std::string> config_file;
  bool check_only = false;
};

std::string check_not_blank(const std::string& value) {
  return trim(value).empty() ? "must not be empty" : "";
}

CLI::Option* add_override(CLI::App& app, Options& options, const char* option,
                          const config::Setting& setting) {
  const auto set = [&](const std::string& value) { options.flags[std::string(setting.name)] = value; };
  return app
      .add_option_function<std::string>(option, set,
                                        fmt::format("{} Overrides {}.", setting.help, setting.name))
      ->default_str(setting.default_text)
      ->check(check_not_blank);
}

// A CLI11 validator. CLI::Range would accept "0x50", which the setting does not.
std::string check_port(const std::string& text) {
  return config::parse_number(text, 0, 65535) ? "" : fmt::format("{} is not a number from 0 to 65535", text);
}

constexpr std::string_view kExamples = R"(Examples:

  # One node, with Kafka clients on port 9092 and every queue as an Iceberg table in a directory
  queen --data-dir data/queen --kafka --lake data/lake

  # The tables in a bucket. For a store other than AWS, such as MinIO, also set AWS_ENDPOINT_URL
  AWS_REGION=eu-west-1 queen --data-dir data/queen --lake s3://my-bucket/queen

  # The first of three nodes of a cluster. The others differ in QUEEN_RAFT_NODE_ID and --bind
  QUEEN_RAFT_REPLICATOR=raft QUEEN_RAFT_NODE_ID=1 QUEEN_RAFT_TOKEN_FILE=cluster.token \
    QUEEN_RAFT_PEERS=1=a:7400/a:6632,2=b:7400/b:6632,3=c:7400/c:6632 queen --data-dir data/queen --bind a

  # Another node for that cluster
  QUEEN_RAFT_TOKEN_FILE=cluster.token queen --data-dir data/queen --bind d --join a:7400
)";

// The environment is part of a core dump, and of /proc/PID/environ.
void erase_keys_from_environment() {
  for (const char* name : {"QUEEN_ENCRYPTION_KEY", "QUEEN_ENCRYPTION_OLD_KEYS"}) {
    // NOLINTNEXTLINE(concurrency-mt-unsafe): no other thread has started
    if (char* value = std::getenv(name)) std::fill_n(value, std::string_view(value).size(), '\0');
  }
}

// Divides the descriptor limit between log files and connections.
void set_up_descriptors(NodeSettings& settings) {
  const std::uint64_t limit = raise_descriptor_limit();
  // Shrink the cache under a low limit. Budget twice its size: files awaiting fsync also stay open.
  auto& fd_cache = settings.broker.logs.fd_cache;
  const std::uint64_t groups = settings.groups.open_max;
  fd_cache = std::min(fd_cache, static_cast<std::uint32_t>(std::max<std::uint64_t>(limit / 8 / groups, 8)));
  const std::uint64_t for_files =
      groups * 2 * fd_cache + kReservedDescriptors + (groups - 1) * kGroupDescriptors;
  settings.http.connections_max = limit > for_files + 16 ? limit - for_files : 16;
  settings.descriptors_max = limit;
}

void set_up_memory(NodeSettings& settings) {
  fit_heap_to_limit(settings.broker.memory.limit_bytes);
  if (settings.kafka) keep_large_buffers(settings.broker.memory.limit_bytes);
  settings.broker.memory.used_bytes = resident_anonymous_bytes;
  ResponseBudget::of_process() = settings.broker.responses;
}

int refuse_settings(const Options& options, const std::string& text, int status = kExitStartupError) {
  if (!options.check_only) return fatal(Logger(*make_stdout_log("info", false), "boot"), text, status);
  fmt::print(stderr, "error: {}\n", text);
  return status;
}

void print_settings(const config::Reader& in) {
  for (const auto& warning : in.warnings())
    fmt::print(stderr, "warning: {}: {}\n", warning.name, warning.text);
  fmt::print("{}", config::as_effective_values(config::sections_of(in, &config::Setting::used)));
}

// Completes `sources` with what the node has learned, or now learns, from joining a cluster. Returns the
// value of RaftSettings::first_directory_id, or nullopt if a signal has stopped the node meanwhile.
Result<std::optional<std::uint64_t>> join_if_needed(const Options& options, config::Sources& sources,
                                                    const sigset_t& signals) {
  const auto disk = disk::make_posix_disk();
  const Host host = this_host();
  const auto must_join = add_joined_settings(sources, *disk);
  if (!must_join) return must_join.error();

  if (*must_join && !options.check_only) {
    SystemRandom random;
    return join_cluster(sources, {.host = host, .disk = *disk, .random = random, .pause = [&signals] {
                                    return pause_unless_stopped(signals);
                                  }});
  }
  if (auto added = *must_join ? add_provisional_peers(sources, host) : Status(); !added) return added.error();
  return std::optional<std::uint64_t>(0);
}

int run(const Options& options) {
  const sigset_t signals = block_stop_signals();
  auto file = options.config_file ? config::read_config_file(*options.config_file) : config::Variables();
  if (!file) return refuse_settings(options, file.error().what);
  config::Sources sources{options.flags, config::process_environment(), *std::move(file)};
  const auto first_directory_id = join_if_needed(options, sources, signals);
  if (!first_directory_id) return refuse_settings(options, first_directory_id.error().what);
  if (!*first_directory_id) return 0;

  auto in = std::make_unique<config::Reader>(std::move(sources));
  auto settings = read_settings(*in, this_host());
  if (!settings) return refuse_settings(options, settings.error().what);
  if (auto& raft = settings->broker.raft) raft->first_directory_id = **first_directory_id;
  erase_keys_from_environment();
  CrashPoints crash_points(kill_this_process);
  if (!settings->test_faults.empty()) {
    if (auto armed = crash_points.arm(settings->test_faults); !armed)
      return refuse_settings(options, "QUEEN_TEST_FAULTS: " + armed.error().what, kExitUnknownCrashPoint);
    settings->broker.crash_points = &crash_points;
  }
  if (options.check_only) {
    print_settings(*in);
    return 0;
  }

  const auto log_sink = make_stdout_log(settings->log_level, settings->log_json);
  Logger boot(*log_sink, "boot");
  set_up_descriptors(*settings);
  log_settings(*in, *settings, boot);
  in.reset();  // overwrites its copies of the secrets
  set_up_memory(*settings);
  settings->broker.logs.maps_limit = map_limit();
  settings->broker.logs.pause = [](std::int64_t us) {
    std::this_thread::sleep_for(std::chrono::microseconds(us));
  };
  disk::install_bus_error_handler();
  scrub_secrets_on_fatal_signals();

  SystemClock clock;
  SystemRandom random;
  std::optional<Node> node(std::in_place, std::move(*settings), clock, random, *log_sink);
  if (auto started = node->start(stop_trigger()); !started) {
    node.reset();  // its ports log their callers, and the error must be the last line
    return fatal(boot, started.error().what,
                 started.error().code == Errc::busy ? kExitRestart : kExitStartupError);
  }

  wait_for_stop(signals);
  exit_on_next_signal(signals);
  const Node::Restart restart = node->restart();
  node->stop();
  if (restart == Node::Restart::none) return 0;
  return restart == Node::Restart::in_place ? kRestartInPlace : kExitRestart;
}

}  // namespace
}  // namespace queen::app

// NOLINTNEXTLINE(bugprone-exception-escape): an unexpected exception should abort with a core dump
int main(int argc, char** argv) {
  using namespace queen;
  CLI::App cli{
      "queen: a durable message broker for HTTP and Kafka clients, on one node or as a cluster, that mirrors "
      "its queues into Iceberg tables",
      "queen"};
  config::Reader defaults;
  ignore(app::read_settings(defaults, {}), "only the declarations are needed");
  app::Options options;
  cli.add_option("--config", options.config_file,
                 "YAML file with settings. Options and the environment override it.")
      ->type_name("FILE")
      ->check(app::check_not_blank);
  cli.add_flag("--check-config", options.check_only,
               "Check the settings, print their effective values without secrets, and exit.");
  app::add_override(cli, options, "--data-dir", defaults["QUEEN_RAFT_DIR"])->type_name("DIR");
  app::add_override(cli, options, "--lake", defaults["QUEEN_LAKE_DIR"])->type_name("DIR|URL");
  cli.add_flag_callback(
         "--kafka", [&options] { options.flags["QUEEN_KAFKA_EMBEDDED"] = "true"; },
         "Also serves the Kafka protocol, on QUEEN_KAFKA_PORT. Overrides QUEEN_KAFKA_EMBEDDED.")
      ->disable_flag_override();
  app::add_override(cli, options, "--port", defaults["PORT"])->type_name("PORT")->check(app::check_port);
  app::add_override(cli, options, "--bind", defaults["QUEEN_BIND_ADDR"])->type_name("ADDRESS");
  app::add_override(cli, options, "--join", defaults["QUEEN_RAFT_JOIN_ADDR"])->type_name("HOST:PORT");
  // CLI11 would reflow the settings if they were its footer, so they are printed here.
  cli.set_help_flag();
  const auto* help = cli.add_flag("-h,--help", "Show the options and the most used settings.");
  const auto* help_all = cli.add_flag("--help-all", "Show the options and every setting.");
  const auto* markdown = cli.add_flag("--settings-markdown", "Print every setting as Markdown.");
  cli.set_version_flag("--version", fmt::format("queen {}", app::kVersion), "Print the version.");
  CLI11_PARSE(cli, argc, argv);
  if (*help || *help_all) {
    const auto sections =
        *help_all ? config::sections_of(defaults) : config::sections_of(defaults, &config::Setting::common);
    fmt::print("{}\n{}\n{}", cli.help(), config::as_help(sections), app::kExamples);
    return 0;
  }
  if (*markdown) {
    fmt::print("{}", config::as_markdown(config::sections_of(defaults)));
    return 0;
  }
  const app::Restarter restarter(argv);
  const int status = app::run(options);
  if (status == app::kRestartInPlace) restarter.restart();
  std::fflush(stdout);
  return status == app::kRestartInPlace ? app::kExitRestart : status;
}
