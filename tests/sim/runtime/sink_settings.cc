#include "sim/runtime/sink_settings.h"

#include <fmt/ranges.h>

#include <array>
#include <map>

#include "config/reader.h"

namespace queen::sim {
namespace {

using Variables = std::map<std::string, std::string, std::less<>>;

constexpr const char* kSecret = "hush-hush";
constexpr std::int64_t kUsPerMs = 1000;

struct InvalidSetting {
  const char* name;
  const char* value;
};
constexpr std::array kInvalidSettings = {
    InvalidSetting{"QUEEN_S3_ENDPOINT", "bucket:9000"},
    InvalidSetting{"QUEEN_S3_ENDPOINT", "http://bucket/path"},
    InvalidSetting{"QUEEN_S3_ENDPOINT", "http://bucket:99999"},
    InvalidSetting{"QUEEN_S3_BUCKET", "a/b"},
    InvalidSetting{"QUEEN_S3_BUCKET", " "},
    InvalidSetting{"QUEEN_S3_PREFIX", "/"},
    InvalidSetting{"QUEEN_S3_PREFIX", "a/../b"},
    InvalidSetting{"QUEEN_S3_QUEUES", "q0,*"},
    InvalidSetting{"QUEEN_S3_QUEUES", ","},
    InvalidSetting{"QUEEN_S3_FORMAT", "csv"},
    InvalidSetting{"QUEEN_S3_SSE", "rot13"},
    InvalidSetting{"QUEEN_S3_PATH_STYLE", "perhaps"},
    InvalidSetting{"QUEEN_S3_TARGET_MB", "0"},
    InvalidSetting{"QUEEN_S3_MAX_WINDOW_MS", "soon"},
    InvalidSetting{"QUEEN_S3_SINK", "two words"},
    InvalidSetting{"QUEEN_S3_CRASH_AT", "lunch"},
    InvalidSetting{"QUEEN_S3_PARTITIONS", "p0"},
    InvalidSetting{"QUEEN_S3_LEASE_TTL_MS", "1"},
};

std::string_view setting_text(sink::Align align) {
  return align == sink::Align::hour ? "Hour" : align == sink::Align::day ? "daily" : "off";
}

std::string_view setting_text(s3::Sse sse) {
  return sse == s3::Sse::aes256 ? "AES256" : sse == s3::Sse::aws_kms ? "aws:kms" : "";
}

std::string_view setting_text(sink::ColumnMode mode) {
  return mode == sink::ColumnMode::automatic ? "auto" : mode == sink::ColumnMode::new_tables ? "new" : "";
}

Variables variables_of(const sink::SinkSettings& wanted) {
  Variables out;
  const auto& node = wanted.node;
  out["QUEEN_S3_FETCH_CONCURRENCY"] = std::to_string(node.fetch_concurrency);
  out["QUEEN_S3_DISCOVERY_INTERVAL_MS"] = std::to_string(node.discovery_interval_us / kUsPerMs);
  out["QUEEN_S3_SAFE_GUARD_MS"] = std::to_string(node.safe_guard_us / kUsPerMs);
  out["QUEEN_S3_LEASE_TTL_MS"] = fmt::format(" {} ", node.lease_ttl_us / kUsPerMs);
  out["QUEEN_S3_REDO_WAIT_MS"] = std::to_string(node.redo_wait_us / kUsPerMs);
  out["QUEEN_S3_CHECKPOINT_EVERY"] = std::to_string(node.checkpoint_every);
  out["QUEEN_S3_SHUTDOWN_GRACE_MS"] = std::to_string(node.shutdown_grace_us / kUsPerMs);
  const auto& unit = *wanted.environment;
  out["QUEEN_S3_QUEUES"] = unit.all_queues ? "*" : fmt::format("{}", fmt::join(unit.queues, " , "));
  out["QUEEN_S3_ENDPOINT"] = unit.endpoint + "/";
  out["QUEEN_S3_REGION"] = unit.region;
  out["QUEEN_S3_BUCKET"] = unit.bucket;
  out["QUEEN_S3_ACCESS_KEY"] = unit.access_key;
  out["QUEEN_S3_SECRET_KEY"] = unit.secret_key;
  out["QUEEN_S3_PREFIX"] = "/" + unit.prefix + "/";
  out["QUEEN_S3_PATH_STYLE"] = unit.path_style ? "yes" : "";
  out["QUEEN_S3_SSE"] = setting_text(unit.sse);
  out["QUEEN_S3_SSE_KMS_KEY_ID"] = unit.sse_kms_key_id;
  out["QUEEN_S3_FORMAT"] = lake::name_of(unit.kind.format);
  const bool parquet = unit.kind.format == lake::Format::parquet;
  out[parquet ? "QUEEN_S3_PARQUET_CODEC" : "QUEEN_S3_COMPRESSION"] = lake::name_of(unit.kind.codec);
  out["QUEEN_S3_LAYOUT"] = unit.layout == sink::Layout::merged ? "merged" : "per-partition";
  out["QUEEN_S3_TABLE"] = name_of(unit.table);
  out["QUEEN_S3_COLUMNS"] = setting_text(unit.columns);
  out["QUEEN_S3_MAINTENANCE"] = unit.maintenance ? "true" : "";
  if (unit.maintenance) out["QUEEN_S3_SNAPSHOT_DAYS"] = std::to_string(unit.snapshot_days);
  out["QUEEN_S3_MAINTENANCE_INTERVAL_MS"] = std::to_string(node.maintenance_interval_us / kUsPerMs);
  out["QUEEN_S3_DELETE_GRACE_MS"] = std::to_string(node.delete_grace_us / kUsPerMs);
  out["QUEEN_S3_ALIGN"] = setting_text(unit.align);
  out["QUEEN_S3_START"] = unit.start == sink::StartFrom::earliest ? "earliest" : "now";
  out["QUEEN_S3_MAX_WINDOW_MS"] = std::to_string(unit.max_window_us / kUsPerMs);
  out["QUEEN_S3_SINK"] = unit.sink;
  out["QUEEN_S3_REGISTRY_URL"] = unit.registry.url;
  if (!unit.holds) return out;

  // Only `--lake` asks for the hold. What the URL implies is left to its defaults.
  out["QUEEN_LAKE_DIR"] = fmt::format("s3://{}/{}", unit.bucket, unit.prefix);
  for (const char* name : {"QUEEN_S3_QUEUES", "QUEEN_S3_BUCKET", "QUEEN_S3_PREFIX", "QUEEN_S3_START",
                           "QUEEN_S3_FORMAT", "QUEEN_S3_TABLE", "QUEEN_S3_MAINTENANCE"})
    out.erase(name);
  out["QUEEN_S3_PATH_STYLE"] = unit.path_style ? "yes" : "no";
  if (unit.columns == sink::ColumnMode::manual) out["QUEEN_S3_COLUMNS"] = "manual";
  return out;
}

Result<sink::SinkSettings> read(const Variables& variables) {
  config::Reader in({.environment = variables});
  auto settings = sink::read_settings(in, {.node_id = 1, .cores = 2, .host_name = "sim"});
  if (!in.status()) return in.status().error();
  return settings;
}

bool same(const sink::UnitSettings& one, const sink::UnitSettings& other) {
  return one.all_queues == other.all_queues && one.queues == other.queues && one.endpoint == other.endpoint &&
         one.region == other.region && one.bucket == other.bucket && one.access_key == other.access_key &&
         one.secret_key == other.secret_key && one.prefix == other.prefix &&
         one.path_style == other.path_style && one.sse == other.sse &&
         one.sse_kms_key_id == other.sse_kms_key_id && one.kind.format == other.kind.format &&
         one.kind.codec == other.kind.codec && one.layout == other.layout && one.align == other.align &&
         one.table == other.table && one.start == other.start && one.max_window_us == other.max_window_us &&
         one.sink == other.sink && one.registry.url == other.registry.url && one.columns == other.columns;
}

bool same(const sink::NodeSettings& one, const sink::NodeSettings& other) {
  return one.fetch_concurrency == other.fetch_concurrency &&
         one.discovery_interval_us == other.discovery_interval_us &&
         one.safe_guard_us == other.safe_guard_us && one.lease_ttl_us == other.lease_ttl_us &&
         one.checkpoint_every == other.checkpoint_every && one.shutdown_grace_us == other.shutdown_grace_us &&
         one.redo_wait_us == other.redo_wait_us && one.instance == other.instance;
}

void expect_rejected(Trace& trace, Variables variables, const InvalidSetting& mistake) {
  variables[mistake.name] = mistake.value;
  const auto settings = read(variables);
  const bool reported = !settings && settings.error().what.find(mistake.name) != std::string::npos &&
                        settings.error().what.find(kSecret) == std::string::npos;
  if (!reported)
    trace.violate("invalid settings are rejected", "{}={}: {}", mistake.name, mistake.value,
                  settings ? "accepted" : settings.error().what);
}

}  // namespace

sink::SinkSettings round_trip_settings(Trace& trace, const sink::SinkSettings& wanted,
                                       std::uint64_t mistake) {
  sink::SinkSettings requested = wanted;
  requested.environment->secret_key = kSecret;
  const Variables variables = variables_of(requested);
  auto settings = read(variables);
  if (!settings || !settings->environment || !same(*settings->environment, *requested.environment) ||
      !same(settings->node, requested.node)) {
    trace.violate("settings round-trip", "{}",
                  settings ? sink::start_line(*settings->environment, settings->node, "t", "0")
                           : settings.error().what);
    return wanted;
  }
  if (sink::start_line(*settings->environment, settings->node, "t", "0").find(kSecret) != std::string::npos)
    trace.violate("settings round-trip", "the start line holds the secret key");
  if (mistake != 0 && !wanted.environment->holds)
    expect_rejected(trace, variables, kInvalidSettings[mistake % kInvalidSettings.size()]);
  settings->environment->target_bytes = wanted.environment->target_bytes;
  settings->node.memory_bytes = wanted.node.memory_bytes;
  settings->node.unknown_schema_wait_us = wanted.node.unknown_schema_wait_us;
  settings->node.replaced_bytes_allowed = wanted.node.replaced_bytes_allowed;
  return *settings;
}

}  // namespace queen::sim
