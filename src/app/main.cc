// Entry point of the broker.
#include <fmt/format.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <map>
#include <thread>

#include "app/descriptors.h"
#include "app/heap_trimmer.h"
#include "app/memory_limit.h"
#include "app/node.h"
#include "app/signals.h"
#include "app/version.h"
#include "base/core_scrub.h"
#include "base/crash_points.h"
#include "base/text.h"
#include "disk/mapped_reads.h"

extern char** environ;

namespace queen::app {
namespace {

std::vector<std::string> environment_names() {
  std::vector<std::string> names;
  for (char** at = environ; *at != nullptr; ++at) {
    const std::string_view item = *at;
    names.emplace_back(item.substr(0, item.find('=')));
  }
  return names;
}

std::string host_name() {
  char name[256] = {};
  return gethostname(name, sizeof name - 1) == 0 ? name : "";
}

// Descriptors reserved for the store, pipes, S3 connections and log rotation.
constexpr std::uint64_t kReservedDescriptors = 128;
// Reserved for the store and the peer connections of each further Raft group.
constexpr std::uint64_t kGroupDescriptors = 64;

constexpr int kExitStartupError = 1;
constexpr int kExitUnknownCrashPoint = 2;
constexpr int kExitRestart = 75;  // EX_TEMPFAIL: the supervisor must start the process again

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

// Settings given on the command line, by the name of the environment variable that they override.
using Overrides = std::map<std::string, std::string, std::less<>>;

CLI::Option* add_override(CLI::App& app, Overrides& overrides, const char* option, const char* variable) {
  const auto rows = config::engine_rows();
  const auto row = std::ranges::find(rows, std::string_view(variable), &config::Row::name);
  const auto set = [&overrides, variable](const std::string& value) { overrides[variable] = value; };
  return app
      .add_option_function<std::string>(option, set, fmt::format("{} Overrides {}.", row->help, variable))
      ->default_str(row->default_value)
      ->check([](const std::string& value) { return trim(value).empty() ? "must not be empty" : ""; });
}

// A CLI11 validator. CLI::Range would accept "0x50", which the setting does not.
std::string check_port(const std::string& text) {
  std::uint16_t port = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), port);
  const bool valid = error == std::errc{} && end == text.data() + text.size();
  return valid ? "" : fmt::format("{} is not a number from 0 to 65535", text);
}

// The settings that --help lists: what a first deployment needs.
std::vector<config::Row> common_rows() {
  constexpr auto kCommon = std::to_array<std::string_view>(
      {"LOG_LEVEL", "QUEEN_RAFT_DISK_HIGH_PCT", "JWT_ENABLED", "JWT_SECRET", "QUEEN_TLS_CERT",
       "QUEEN_TLS_KEY", "QUEEN_ENCRYPTION_KEY", "QUEEN_S3_EMBEDDED", "QUEEN_S3_QUEUES", "QUEEN_S3_ENDPOINT",
       "QUEEN_S3_REGION", "QUEEN_S3_BUCKET", "QUEEN_S3_ACCESS_KEY", "QUEEN_S3_SECRET_KEY",
       "QUEEN_S3_PATH_STYLE", "QUEEN_S3_FORMAT"});
  std::vector<config::Row> rows = all_rows();
  std::erase_if(rows, [&](const config::Row& row) { return std::ranges::count(kCommon, row.name) == 0; });
  return rows;
}

// The environment is part of a core dump, and of /proc/PID/environ.
void erase_keys_from_environment() {
  for (const char* name : {"QUEEN_ENCRYPTION_KEY", "QUEEN_ENCRYPTION_OLD_KEYS"}) {
    // NOLINTNEXTLINE(concurrency-mt-unsafe): no other thread has started
    if (char* value = std::getenv(name)) std::fill_n(value, std::string_view(value).size(), '\0');
  }
}

void log_settings(const NodeSettings& settings, Logger& boot) {
  boot.info("queen", {{"version", kVersion}, {"pid", getpid()}});
  for (const auto& warning : settings.warnings) {
    boot.warn("setting", {{"name", warning.name}, {"value", warning.value}, {"reason", warning.text}});
  }
  for (const auto& [heading, line] : settings.summary)
    boot.info("settings", {{"section", heading}, {"values", line}});
  boot.info("config: security", {{"encryption_key", settings.masked_encryption_key},
                                 {"jwt", settings.security.jwt.has_value()},
                                 {"tls", settings.http.tls.has_value()},
                                 {"tenancy_header", settings.api.tenancy_header}});
  if (settings.cipher) {
    boot.with_target("encryption")
        .info("encryption service initialized", {{"key_id", settings.cipher->current_key_id()},
                                                 {"old_keys", settings.cipher->key_ids().size() - 1}});
  }
}

// Divides the descriptor limit between log files and connections.
void set_up_descriptors(NodeSettings& settings, Logger& boot) {
  const DescriptorLimit limit = raise_descriptor_limit();
  boot.info("descriptors", {{"soft", limit.before}, {"raised_to", limit.now}});
  // Shrink the cache under a low limit. Budget twice its size: files awaiting fsync also stay open.
  auto& fd_cache = settings.broker.logs.fd_cache;
  const std::uint64_t groups = settings.groups.tenants.count();
  fd_cache =
      std::min(fd_cache, static_cast<std::uint32_t>(std::max<std::uint64_t>(limit.now / 8 / groups, 8)));
  const std::uint64_t for_files =
      groups * 2 * fd_cache + kReservedDescriptors + (groups - 1) * kGroupDescriptors;
  settings.http.connections_max = limit.now > for_files + 16 ? limit.now - for_files : 16;
  settings.descriptors_max = limit.now;
}

void set_up_memory(NodeSettings& settings, const config::Lookup& lookup, Logger& boot) {
  fit_to_memory(settings, lookup, memory_limit("", machine_memory_bytes()));
  fit_heap_to_limit(settings.broker.memory.limit_bytes);
  settings.broker.memory.used_bytes = resident_anonymous_bytes;
  boot.info("memory", {{"limit_bytes", settings.broker.memory.limit_bytes},
                       {"dedup_bytes", settings.broker.dedup.bytes_max},
                       {"admission_bytes", settings.broker.admit_bytes_max},
                       {"body_bytes", settings.http.body_budget_bytes},
                       {"response_bytes", settings.broker.responses->bytes_max()},
                       {"ephemeral_bytes", settings.api.ephemeral.node_bytes_max}});
}

int run(const Overrides& overrides) {
  const auto lookup = [&overrides](std::string_view name) -> std::optional<std::string> {
    if (const auto given = overrides.find(name); given != overrides.end()) return given->second;
    // NOLINTNEXTLINE(concurrency-mt-unsafe): no other thread changes the environment
    const char* value = std::getenv(std::string(name).c_str());
    return value == nullptr ? std::nullopt : std::optional<std::string>(value);
  };
  const sigset_t signals = block_stop_signals();
  SystemClock clock;
  SystemRandom random;
  auto settings = read_settings(lookup, environment_names(), std::thread::hardware_concurrency(), host_name(),
                                random.next());
  if (!settings) return fatal(Logger(*make_stdout_log("info", false), "boot"), settings.error().what);
  erase_keys_from_environment();

  const auto log_sink = make_stdout_log(settings->log_level, settings->log_json);
  Logger boot(*log_sink, "boot");
  log_settings(*settings, boot);
  CrashPoints crash_points(kill_this_process);
  if (!settings->test_faults.empty()) {
    if (auto armed = crash_points.arm(settings->test_faults); !armed)
      return fatal(boot, "QUEEN_TEST_FAULTS: " + armed.error().what, kExitUnknownCrashPoint);
    settings->broker.crash_points = &crash_points;
  }
  set_up_descriptors(*settings, boot);
  set_up_memory(*settings, lookup, boot);
  settings->broker.logs.maps_limit = map_limit();
  settings->broker.logs.pause = [](std::int64_t us) {
    std::this_thread::sleep_for(std::chrono::microseconds(us));
  };
  disk::install_bus_error_handler();
  scrub_secrets_on_fatal_signals();

  Node node(std::move(*settings), clock, random, *log_sink);
  if (auto started = node.start(stop_trigger()); !started)
    return fatal(boot, started.error().what,
                 started.error().code == Errc::busy ? kExitRestart : kExitStartupError);
  wait_for_stop(signals);
  exit_on_next_signal(signals);
  const bool restart = node.needs_restart();
  node.stop();
  return restart ? kExitRestart : 0;
}

}  // namespace
}  // namespace queen::app

// NOLINTNEXTLINE(bugprone-exception-escape): an unexpected exception should abort with a core dump
int main(int argc, char** argv) {
  using namespace queen;
  CLI::App cli{"queen: a durable message broker over HTTP, with an exactly-once S3 sink", "queen"};
  app::Overrides overrides;
  app::add_override(cli, overrides, "--data-dir", "QUEEN_RAFT_DIR")->type_name("DIR");
  app::add_override(cli, overrides, "--port", "PORT")->type_name("PORT")->check(app::check_port);
  app::add_override(cli, overrides, "--bind", "QUEEN_BIND_ADDR")->type_name("ADDRESS");
  // CLI11 would reflow the settings if they were its footer, so they are printed here.
  cli.set_help_flag();
  const auto* help = cli.add_flag("-h,--help", "Show the options and the most used settings.");
  const auto* help_all = cli.add_flag("--help-all", "Show the options and every setting.");
  const auto* markdown = cli.add_flag("--settings-markdown", "Print every setting as Markdown.");
  cli.set_version_flag("--version", fmt::format("queen {}", app::kVersion), "Print the version.");
  CLI11_PARSE(cli, argc, argv);
  if (*help || *help_all) {
    fmt::print("{}\n{}", cli.help(), config::as_help(*help_all ? app::all_rows() : app::common_rows()));
    return 0;
  }
  if (*markdown) {
    fmt::print("{}", config::as_markdown(app::all_rows()));
    return 0;
  }
  const int status = app::run(overrides);
  std::fflush(stdout);
  return status;
}
