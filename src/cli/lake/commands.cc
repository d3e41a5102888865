#include "cli/lake/commands.h"

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <array>
#include <cstdio>
#include <cstdlib>
#include <memory>

#include "base/text.h"
#include "cli/lake/broker_log.h"
#include "cli/lake/settings.h"
#include "cli/lake/show.h"
#include "cli/lake/verify.h"
#include "config/secret_files.h"

namespace queen::cli {
namespace {

constexpr int kLakeValid = 0, kLakeInvalid = 1, kUnusable = 2;

constexpr const char* kFooter =
    "Options override the sink's QUEEN_S3_* variables. The secret key is read only from "
    "QUEEN_S3_SECRET_KEY, and the broker's token or API key only from QUEEN_TOKEN. QUEEN_S3_SECRET_KEY_FILE "
    "and QUEEN_TOKEN_FILE may name files with them instead. SSL_CERT_FILE names the CA certificates.\n"
    "Exit status: 0 success, 1 the lake is inconsistent, 2 usage error or unreadable bucket or broker.";

struct LakeArguments {
  LakeOptions options;
  std::string url, from, to;
  std::optional<std::string> partition;
  bool json = false;
};

// Discards the S3 client's log, because its errors are reported to the user anyway.
class NoLog final : public LogSink {
 public:
  bool enabled(LogLevel, std::string_view) const override { return false; }
  void write(LogLevel, std::string_view, std::string_view, std::span<const LogField>) override {}
};

// Owns an S3 client and its dependencies.
struct OpenLake {
  SystemClock clock;
  SystemRandom random;
  NoLog log;
  LakeSettings settings;
  BrokerCredentials credentials;
  std::unique_ptr<s3::ObjectStore> store;
  std::unique_ptr<LakeBucket> bucket;
};

std::optional<std::string> variable(std::string_view name) {
  // NOLINTNEXTLINE(concurrency-mt-unsafe): nothing changes the environment
  const char* value = std::getenv(std::string(name).c_str());
  return value == nullptr ? std::nullopt : std::optional<std::string>(value);
}

// Returns the environment, in which each secret may be given as a file.
Result<config::Lookup> read_environment() {
  constexpr std::array kSecrets = {
      config::Row{
          .name = "QUEEN_S3_SECRET_KEY", .kind = config::Kind::text, .default_value = "", .secret = true},
      config::Row{.name = "QUEEN_TOKEN", .kind = config::Kind::text, .default_value = "", .secret = true}};
  return config::with_secret_files(kSecrets, variable);
}

int failed(const Error& error) {
  fmt::print(stderr, "queenctl: {}\n", error.what);
  return error.code == Errc::corrupt ? kLakeInvalid : kUnusable;
}

Result<std::unique_ptr<OpenLake>> open_lake(const LakeOptions& options) {
  const auto environment = read_environment();
  if (!environment) return environment.error();
  auto settings = lake_settings(options, *environment);
  if (!settings) return std::move(settings).error();
  auto lake = std::make_unique<OpenLake>();
  lake->settings = *std::move(settings);
  lake->credentials = {trim((*environment)("QUEEN_TOKEN").value_or("")), lake->settings.client.ca_file};
  lake->store = s3::make_s3_client(lake->settings.client, lake->clock, lake->random, Logger(lake->log, "s3"));
  lake->bucket = std::make_unique<LakeBucket>(*lake->store, lake->settings.path);
  return lake;
}

int verify(const LakeArguments& arguments) {
  const auto lake = open_lake(arguments.options);
  if (!lake) return failed(lake.error());
  std::unique_ptr<BrokerLog> log;
  if (!arguments.url.empty()) {
    auto connected = connect_broker(arguments.url, arguments.options.tenant, arguments.options.queue,
                                    (*lake)->credentials);
    if (!connected) return failed(connected.error());
    log = *std::move(connected);
  }
  const auto report =
      verify_lake(*(*lake)->bucket, {(*lake)->settings.sink, (*lake)->settings.align, log.get()});
  if (!report) {
    fmt::print(stderr, "queenctl: {}\n", report.error().what);
    return kUnusable;
  }
  fmt::print("{}", arguments.json ? report->as_json() : report->as_text());
  return report->findings.any() ? kLakeInvalid : kLakeValid;
}

Result<LakeTimeRange> parse_range(const LakeArguments& arguments) {
  LakeTimeRange range;
  const auto read = [](const std::string& text, const char* option, std::int64_t& into) -> Status {
    if (text.empty()) return {};
    const auto us = parse_iso_micros(text);
    if (!us)
      return Error{Errc::invalid,
                   fmt::format("{} {} is not a timestamp such as 2026-11-07T09:00:00Z", option, text)};
    into = *us;
    return {};
  };
  if (auto from = read(arguments.from, "--from", range.from); !from) return from.error();
  if (auto to = read(arguments.to, "--to", range.to); !to) return to.error();
  if (range.from >= range.to) return Error{Errc::invalid, "--from is not before --to"};
  return range;
}

bool print_line(const std::string& line) {
  return std::fwrite(line.data(), 1, line.size(), stdout) == line.size() && std::fputc('\n', stdout) != EOF;
}

int show(const LakeArguments& arguments, bool windows) {
  const auto range = parse_range(arguments);
  if (!range) return failed(range.error());
  const auto lake = open_lake(arguments.options);
  if (!lake) return failed(lake.error());
  LakeBucket& bucket = *(*lake)->bucket;
  const auto done = windows ? list_windows(bucket, *range,
                                           arguments.json ? ListFormat::json : ListFormat::plain, print_line)
                            : print_records(bucket, *range, arguments.partition, print_line);
  return done ? kLakeValid : failed(done.error());
}

void add_bucket_options(CLI::App& command, LakeArguments& arguments) {
  LakeOptions& options = arguments.options;
  command.add_option("QUEUE", options.queue, "The queue name, unescaped")->required();
  command.add_option("--endpoint", options.endpoint,
                     "http(s)://host[:port] of the store (QUEEN_S3_ENDPOINT)");
  command.add_option("--region", options.region, "The region that requests are signed for (QUEEN_S3_REGION)");
  command.add_option("--bucket", options.bucket, "The bucket (QUEEN_S3_BUCKET)");
  command.add_option("--prefix", options.prefix, "The root of the keys (QUEEN_S3_PREFIX, else queen)");
  command.add_option("--access-key", options.access_key, "The access key (QUEEN_S3_ACCESS_KEY)");
  command.add_flag("--path-style", options.path_style,
                   "The bucket is in the path, not in the host name (QUEEN_S3_PATH_STYLE)");
  command.add_option("--tenant", options.tenant, "The tenant of the queue, if not the default tenant");
  command.footer(kFooter);
}

void add_range_options(CLI::App& command, LakeArguments& arguments, const char* what) {
  command.add_option("--from", arguments.from, fmt::format("Only {} at or after this time (ISO, UTC)", what));
  command.add_option("--to", arguments.to, fmt::format("Only {} before this time (ISO, UTC)", what));
}

}  // namespace

std::function<int()> add_lake_commands(CLI::App& app) {
  const auto arguments = std::make_shared<LakeArguments>();  // shared with the returned function
  auto* lake = app.add_subcommand("lake", "Inspect a queue's objects in a bucket (read-only)");
  lake->require_subcommand(1);

  auto* verifying = lake->add_subcommand("verify", "Check for missing, duplicate and unexpected records");
  add_bucket_options(*verifying, *arguments);
  verifying->add_option("--url", arguments->url,
                        "Also compare with the log of the broker at http(s)://host[:port]");
  verifying->add_option("--sink", arguments->options.sink,
                        "The name of the sink (QUEEN_S3_SINK, else default)");
  verifying->add_option("--align", arguments->options.align,
                        "Expected alignment: hour, day or none (QUEEN_S3_ALIGN); default: accept any");
  verifying->add_flag("--json", arguments->json, "One JSON document instead of text");

  auto* listing = lake->add_subcommand("ls", "List windows, one line each");
  add_bucket_options(*listing, *arguments);
  add_range_options(*listing, *arguments, "windows that cover a time");
  listing->add_flag("--json", arguments->json, "One JSON object per line");

  auto* printing =
      lake->add_subcommand("cat", "Print records as JSON lines, whatever the format of the objects");
  add_bucket_options(*printing, *arguments);
  add_range_options(*printing, *arguments, "records with a timestamp");
  printing->add_option("--partition", arguments->partition, "Only records of this partition");

  return [arguments, verifying, listing] {
    if (verifying->parsed()) return verify(*arguments);
    return show(*arguments, listing->parsed());
  };
}

}  // namespace queen::cli
