#include "app/settings.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "app/cluster_settings.h"
#include "base/core_scrub.h"
#include "base/text.h"
#include "base/time_units.h"
#include "config/secret_files.h"
#include "sink/config/settings_table.h"

namespace queen::app {
namespace {

using config::Values;

constexpr const char* kEncryptionKey = "QUEEN_ENCRYPTION_KEY";
constexpr const char* kOldEncryptionKeys = "QUEEN_ENCRYPTION_OLD_KEYS";
constexpr std::uint64_t kReserveBytes = 64ULL << 20;  // disk space reserved for when the volume fills up

Error fatal(std::string text) {
  return Error{Errc::invalid, std::move(text)};
}

// Rejects values and combinations that have no safe fallback.
Status validate_values(const Values& values) {
  if (values.flag("QUEEN_TENANCY_HEADER") && !values.flag("QUEEN_KV_TRUSTED_PROXY")) {
    return fatal(
        "QUEEN_TENANCY_HEADER is on without QUEEN_KV_TRUSTED_PROXY: any client could impersonate any "
        "tenant");
  }
  const std::string bind = trim(values.text("QUEEN_BIND_ADDR"));
  const bool one_colon = std::count(bind.begin(), bind.end(), ':') == 1;
  if (bind.empty() || one_colon || bind.find(']') != std::string::npos) {
    return fatal(fmt::format(
        "QUEEN_BIND_ADDR={} must be an address or a host name without a port (the port is PORT)", bind));
  }
  if (trim(values.text("QUEEN_RAFT_DIR")).empty())
    return fatal("QUEEN_RAFT_DIR= is empty: it must name the data directory");
  return {};
}

// Rejects PEM text, also in base64, before it can be logged as the value of a setting or as a path.
Status reject_pem_text(std::string_view name, const config::Lookup& environment) {
  const std::string value = environment(name).value_or("");
  if (value.find("-----BEGIN") == std::string::npos && value.find("LS0tLS1CRUdJT") == std::string::npos)
    return {};
  return fatal(
      fmt::format("{} must not contain PEM text; give the path of a PEM file where one is expected", name));
}

// Rejects a setting that is given like a secret but is none. Ignoring QUEEN_TLS_KEY_FILE would turn TLS off.
Status check_plain_settings(const config::Lookup& environment) {
  for (const config::Row& row : all_rows()) {
    if (row.secret) continue;
    if (auto checked = reject_pem_text(row.name, environment); !checked) return checked;
    const std::string variable = config::file_variable(row);
    const bool ours = variable.starts_with("QUEEN_") || variable.starts_with("JWT_");
    if (ours && !trim(environment(variable).value_or("")).empty())
      return fatal(fmt::format("{} is not a setting; set {} instead", variable, row.name));
  }
  return reject_pem_text("SSL_CERT_FILE", environment);
}

// The default is large enough to keep the planning pipeline full.
std::uint64_t admission_bytes(const Values& values) {
  const auto set = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_ADMIT_MAX_MB")) << 20;
  if (values.is_set("QUEEN_RAFT_ADMIT_MAX_MB")) return set;
  const auto pipeline = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_PIPELINE"));
  const auto batch = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_BATCH_MAX_BYTES"));
  return std::max(set, (pipeline + 2) * batch);
}

broker::RetentionSettings retention_settings(const Values& values) {
  broker::RetentionSettings out;
  out.interval_us = values.integer("RETENTION_INTERVAL") * 1000;
  out.partitions_per_s = values.integer("QUEEN_RAFT_RETENTION_SCAN_PER_S");
  out.batch_appends = static_cast<std::size_t>(values.integer("RETENTION_BATCH_SIZE"));
  out.txn_window_min_us = values.integer("QUEEN_RAFT_TXN_WINDOW_MIN_S") * kSecondUs;
  out.rows_window = values.flag("QUEEN_RAFT_ROWS_WINDOW");
  const bool cleanup = values.flag("QUEEN_PARTITION_CLEANUP_ENABLED");
  out.cleanup_us = cleanup ? values.integer("PARTITION_CLEANUP_DAYS") * 86'400 * kSecondUs : 0;
  return out;
}

constexpr std::int64_t kFlushMsMin = 1000, kFlushMsDefault = 60'000;

broker::MetricsSettings metrics_settings(const Values& values) {
  broker::MetricsSettings out;
  const std::int64_t flush_ms = values.integer("METRICS_FLUSH_MS");
  out.flush_us = (flush_ms < kFlushMsMin ? kFlushMsDefault : flush_ms) * 1000;
  out.node_hours = values.integer("QUEEN_DASH_NODE_RETENTION_H");
  out.queue_hours = values.integer("QUEEN_DASH_QUEUE_RETENTION_H");
  out.queue_rows_max = static_cast<std::uint64_t>(values.integer("QUEEN_DASH_MAX_QUEUE_ROWS"));
  out.series_max = static_cast<std::size_t>(values.integer("QUEEN_METRICS_SERIES_MAX"));
  return out;
}

broker::MemorySettings memory_settings(const Values& values) {
  broker::MemorySettings out;
  out.limit_bytes = static_cast<std::uint64_t>(values.integer("QUEEN_MEMORY_LIMIT_MB")) << 20;
  out.tenant_bytes_max = static_cast<std::uint64_t>(values.integer("QUEEN_TENANT_MEMORY_MB")) << 20;
  out.high_pct = values.percent("QUEEN_MEMORY_HIGH_PCT");
  out.low_pct = std::min(values.percent("QUEEN_MEMORY_LOW_PCT"), out.high_pct);
  return out;
}

broker::TimerSettings timer_settings(const Values& values) {
  broker::TimerSettings out;
  out.tick_us = values.integer("QUEEN_RAFT_TIMER_TICK_MS") * 1000;
  out.fire_batch = static_cast<std::size_t>(values.integer("QUEEN_RAFT_TIMER_FIRE_BATCH"));
  out.fire_bytes_max = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_TIMER_FIRE_MAX_BYTES"));
  out.backoff_min_us = values.integer("QUEEN_SWEEPER_BACKOFF_MIN_MS") * 1000;
  out.backoff_max_us = values.integer("QUEEN_SWEEPER_BACKOFF_MAX_MS") * 1000;
  out.transient_backoff_us = values.integer("QUEEN_SWEEPER_TRANSIENT_BACKOFF_MS") * 1000;
  out.attempts_max = static_cast<std::uint32_t>(values.integer("QUEEN_SWEEPER_MAX_ATTEMPTS"));
  return out;
}

decltype(broker::Settings::apply_fault) failing_partition_fault(const Values& values) {
  if (!values.is_set("QUEEN_TEST_FAILING_PARTITION")) return nullptr;
  return [name = values.text("QUEEN_TEST_FAILING_PARTITION")](const machine::Entry& entry) -> Status {
    for (const machine::Effect& effect : entry.effects)
      if (const auto* create = std::get_if<machine::PartitionCreate>(&effect);
          create && create->partition == name)
        return Error{Errc::corrupt, "the entry creates the partition of QUEEN_TEST_FAILING_PARTITION"};
    return {};
  };
}

// Lanes have no effect on shared logs. A directory or a cluster that was created with both keeps that layout,
// which a new member must match, so only a new single node can be refused.
Status check_log_layout(NodeSettings& settings) {
  const qlog::Layout& layout = settings.broker.logs.layout_if_new;
  if (layout.shards == 0 || layout.lanes == 1) return {};
  const std::string reason = fmt::format("has no effect with QUEEN_QLOG_SHARDS={}", layout.shards);
  std::error_code ignored;  // the boot reports a directory that cannot be read
  if (!settings.broker.raft && !std::filesystem::exists(settings.broker.directory + "/qlog", ignored))
    return fatal(fmt::format("QUEEN_QLOG_LANES={} {}; unset one of them", layout.lanes, reason));
  settings.warnings.push_back({"QUEEN_QLOG_LANES", std::to_string(layout.lanes), reason});
  return {};
}

broker::Settings broker_settings(const Values& values) {
  broker::Settings out;
  out.apply_fault = failing_partition_fault(values);
  out.directory = trim(values.text("QUEEN_RAFT_DIR"));
  out.logs.segment_bytes = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_SEGMENT_BYTES"));
  out.logs.layout_if_new.shards = static_cast<std::uint32_t>(values.integer("QUEEN_QLOG_SHARDS"));
  out.logs.layout_if_new.lanes = static_cast<std::uint32_t>(values.integer("QUEEN_QLOG_LANES"));
  out.logs.entry_copies = values.text("QUEEN_QLOG_ENTRY_LAYOUT") == "copies";
  out.logs.precreate = values.flag("QUEEN_QLOG_PRECREATE");
  out.logs.prealloc_bytes = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_QLOG_PREALLOC_KB")) * 1024;
  out.logs.prealloc_min_syncs =
      static_cast<std::uint32_t>(values.integer("QUEEN_RAFT_QLOG_PREALLOC_MIN_SYNCS"));
  out.logs.fd_cache = static_cast<std::uint32_t>(values.integer("QUEEN_RAFT_QLOG_FD_CACHE"));
  out.logs.drop_behind_bytes = static_cast<std::uint64_t>(values.integer("QUEEN_QLOG_DROP_BEHIND_MB")) << 20;
  out.scrub_bytes_per_second = static_cast<std::uint64_t>(values.integer("QUEEN_QLOG_SCRUB_MB_PER_S")) << 20;
  out.logs.directories = values.flag("QUEEN_QLOG_DIRX");
  out.compaction.seal_age_us = values.integer("QUEEN_QLOG_SEAL_AGE_S") * 1'000'000;
  out.compaction.reclaim = values.flag("QUEEN_QLOG_RECLAIM");
  if (!values.text("QUEEN_QLOG_COMPACT_MIN_DEAD_PCT").empty())
    out.compaction.min_dead_pct = values.percent("QUEEN_QLOG_COMPACT_MIN_DEAD_PCT");
  out.map_bytes = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_MAP_BYTES"));
  out.store_verify = values.flag("QUEEN_STORE_VERIFY");
  out.store_verify_reads = values.flag("QUEEN_STORE_VERIFY_READS");
  out.scrub_every_us = values.integer("QUEEN_STORE_SCRUB_EVERY_S") * 1'000'000;
  out.scrub_rows_per_s = static_cast<std::uint64_t>(values.integer("QUEEN_STORE_SCRUB_ROWS_PER_S"));
  out.durable_every_us = values.integer("QUEEN_RAFT_DURABLE_EVERY_MS") * 1000;
  out.durable_every_bytes = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_DURABLE_EVERY_BYTES"));
  out.batch_commands_max = static_cast<std::size_t>(values.integer("QUEEN_RAFT_BATCH_MAX_CMDS"));
  out.batch_bytes_max = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_BATCH_MAX_BYTES"));
  out.pipeline = static_cast<std::size_t>(values.integer("QUEEN_RAFT_PIPELINE"));
  out.command_queue_depth = static_cast<std::size_t>(values.integer("QUEEN_RAFT_COMMAND_QUEUE_DEPTH"));
  out.entry_bytes_max = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_ENTRY_MAX_BYTES"));
  out.zstd_level = static_cast<int>(values.integer("QUEEN_RAFT_QLOG_ZSTD_LEVEL"));
  out.kv_sweep_us = values.integer("QUEEN_RAFT_KV_SWEEP_MS") * 1000;
  out.kv_sweep_limit = static_cast<std::uint32_t>(values.integer("QUEEN_RAFT_KV_SWEEP_LIMIT"));
  out.retention = retention_settings(values);
  out.responses = std::make_shared<ResponseBudget>(
      static_cast<std::uint64_t>(values.integer("QUEEN_RESPONSE_BUDGET_MB")) << 20);
  out.dedup.bytes_max = static_cast<std::uint64_t>(values.integer("QUEEN_DEDUP_MEMORY_MB")) << 20;
  out.memory = memory_settings(values);
  out.groups_per_queue_max = static_cast<std::size_t>(values.integer("QUEEN_GROUPS_PER_QUEUE_MAX"));
  out.metrics = metrics_settings(values);
  out.traces.retention_us = values.integer("QUEEN_RAFT_TRACE_RETENTION_S") * 1'000'000;
  out.timers = timer_settings(values);
  out.traces.trim_limit = static_cast<std::uint32_t>(values.integer("QUEEN_RAFT_TRACE_TRIM_LIMIT"));
  out.fsync_threads = static_cast<int>(values.integer("QUEEN_QLOG_FSYNC_THREADS"));
  out.disk_high_pct = values.percent("QUEEN_RAFT_DISK_HIGH_PCT");
  out.admit_bytes_max = admission_bytes(values);
  out.admit_hold_us = values.integer("QUEEN_RAFT_ADMIT_HOLD_MS") * 1000;
  out.wall_clock = lower_ascii(trim(values.text("QUEEN_RAFT_CLOCK"))) == "wall";
  out.disk_check_us = values.integer("QUEEN_RAFT_DISK_CHECK_MS") * 1000;
  out.reserve_bytes = kReserveBytes;
  out.disk_low_pct = std::min(values.percent("QUEEN_RAFT_DISK_LOW_PCT"), out.disk_high_pct);
  out.ready_lag_entries = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_READY_LAG_ENTRIES"));
  out.ready_lag_us = values.integer("QUEEN_RAFT_READY_LAG_MS") * 1000;
  out.ready_quorum_us = values.integer("QUEEN_RAFT_READY_QUORUM_MS") * 1000;
  return out;
}

// The built-in rates protect tenants from each other. The default tenant is limited only on request.
broker::QuotaSettings::Rate rate_limit(const Values& values, const char* rate, const char* burst) {
  return {values.integer(rate), values.integer(burst), values.is_set(rate) || values.is_set(burst)};
}

api::ApiSettings api_settings(const Values& values) {
  api::ApiSettings out;
  out.default_timeout_ms =
      values.integer(values.is_set("DEFAULT_TIMEOUT") ? "DEFAULT_TIMEOUT" : "POP_DEFAULT_TIMEOUT_MS");
  out.body_bytes_max = static_cast<std::uint64_t>(values.integer("QUEEN_MAX_BODY_BYTES"));
  out.stmt_timeout_ms = values.integer("QUEEN_STMT_TIMEOUT_MS");
  const std::string mode = lower_ascii(trim(values.text("DEFAULT_SUBSCRIPTION_MODE")));
  const bool fresh = mode == "new" || mode == "new-only" || mode == "new_only" || mode == "newonly";
  out.default_subscription = fresh ? machine::Subscription::Mode::fresh : machine::Subscription::Mode::all;
  out.tenancy_header = values.flag("QUEEN_TENANCY_HEADER");
  out.kv_value_bytes_max = values.integer("QUEEN_KV_MAX_VALUE_BYTES");
  out.quota.kv_require_grant = values.flag(values.is_set("QUEEN_KV_REQUIRE_GRANT") ? "QUEEN_KV_REQUIRE_GRANT"
                                                                                   : "QUEEN_TENANCY_HEADER");
  out.quota.kv_reads = rate_limit(values, "QUEEN_KV_READ_RATE", "QUEEN_KV_READ_BURST");
  out.quota.kv_writes = rate_limit(values, "QUEEN_KV_WRITE_RATE", "QUEEN_KV_WRITE_BURST");
  out.quota.ephemeral_require_grant =
      values.flag(values.is_set("QUEEN_EPHEMERAL_REQUIRE_GRANT") ? "QUEEN_EPHEMERAL_REQUIRE_GRANT"
                                                                 : "QUEEN_TENANCY_HEADER");
  out.quota.ephemeral_messages = rate_limit(values, "QUEEN_EPHEMERAL_RATE", "QUEEN_EPHEMERAL_BURST");
  out.ephemeral.node_bytes_max = values.integer("QUEEN_EPHEMERAL_MAX_BYTES");
  out.ephemeral.queue_bytes_max = values.integer("QUEEN_EPHEMERAL_QUEUE_MAX_BYTES");
  out.ephemeral.queue_length_max = values.integer("QUEEN_EPHEMERAL_QUEUE_MAX_LENGTH");
  out.ephemeral.lease_seconds = values.integer("QUEEN_EPHEMERAL_LEASE_S");
  out.ephemeral.retry_limit = values.integer("QUEEN_EPHEMERAL_RETRY_LIMIT");
  out.ephemeral.idle_seconds = values.integer("QUEEN_EPHEMERAL_IMPLICIT_IDLE_S");
  out.ephemeral_member_ttl_ms = values.integer("QUEEN_EPHEMERAL_MEMBER_TTL_MS");
  out.cell_id = trim(values.text("QUEEN_CELL_ID"));
  out.quota.tenants_max = static_cast<std::size_t>(values.integer("QUEEN_KV_MAX_TENANTS"));
  out.quota.kv_quota_release_percent = values.integer("QUEEN_KV_QUOTA_RELEASE_PERCENT");
  out.quota.kv_quota_hot_percent = values.integer("QUEEN_KV_QUOTA_HOT_PERCENT");
  out.partitions_listed_max = static_cast<std::size_t>(values.integer("QUEEN_DASH_SIZES_MAX"));
  out.kv_ops_max = static_cast<std::uint32_t>(values.integer("QUEEN_KV_MAX_OPS_PER_CALL"));
  out.kv_keys_max = static_cast<std::uint32_t>(values.integer("QUEEN_KV_MAX_KEYS_PER_CALL"));
  out.timers_horizon_s = values.integer("QUEEN_TIMERS_MAX_HORIZON_S");
  out.timers_ops_max = static_cast<std::uint32_t>(values.integer("QUEEN_TIMERS_MAX_OPS_PER_CALL"));
  out.timers_payload_bytes_max = values.integer("QUEEN_TIMERS_MAX_PAYLOAD_BYTES");
  return out;
}

http::ServerSettings http_settings(const Values& values, unsigned cores) {
  http::ServerSettings out;
  out.bind_address = trim(values.text("QUEEN_BIND_ADDR"));
  out.port = static_cast<std::uint16_t>(values.integer("PORT"));
  out.threads = static_cast<int>(std::clamp(cores, 1U, 8U));
  out.body_bytes_max = static_cast<std::uint64_t>(values.integer("QUEEN_MAX_BODY_BYTES"));
  out.body_budget_bytes = static_cast<std::uint64_t>(values.integer("QUEEN_HTTP_BODY_BUDGET_MB")) << 20;
  out.body_bytes_per_s_min = values.integer("QUEEN_HTTP_BODY_MIN_RATE");
  out.write_timeout_us = values.integer("QUEEN_HTTP_WRITE_TIMEOUT_MS") * 1000;
  return out;
}

// The key bypasses config::Values so that only the cipher keeps a copy.
Status read_encryption_key(const config::Lookup& lookup, NodeSettings& out) {
  auto raw = lookup(kEncryptionKey);
  if (!raw) return {};
  std::string key = trim(*raw);
  crypto::wipe(*raw);
  if (key.empty()) return {};
  out.masked_encryption_key = fmt::format("<set:{} chars>", key.size());
  auto cipher = crypto::PayloadCipher::from_hex(key);
  crypto::wipe(key);
  if (!cipher) return fatal(fmt::format("{} is invalid: {}", kEncryptionKey, cipher.error().what));
  out.cipher = std::move(*cipher);
  out.api.cipher = out.broker.cipher = out.cipher.get();
  return {};
}

Status add_old_keys(std::string_view list, crypto::PayloadCipher* cipher) {
  constexpr std::string_view kSeparators = ", \t\r\n";
  std::size_t begin = 0;
  for (int number = 1; (begin = list.find_first_not_of(kSeparators, begin)) != list.npos; ++number) {
    if (cipher == nullptr) return fatal(fmt::format("{} requires {}", kOldEncryptionKeys, kEncryptionKey));
    const std::string_view key = list.substr(begin, list.find_first_of(kSeparators, begin) - begin);
    if (const Status added = cipher->add_key(key); !added)
      return fatal(fmt::format("{} is invalid: key {}: {}", kOldEncryptionKeys, number, added.error().what));
    begin += key.size();
  }
  return {};
}

Status read_old_encryption_keys(const config::Lookup& lookup, NodeSettings& out) {
  auto list = lookup(kOldEncryptionKeys);
  if (!list) return {};
  Status added = add_old_keys(*list, out.cipher.get());
  crypto::wipe(*list);
  return added;
}

Result<bool> sink_enabled(const config::Lookup& lookup) {
  const std::string raw = trim(lookup("QUEEN_S3_EMBEDDED").value_or(""));
  if (raw.empty()) return false;
  const auto value = config::parse_boolean(raw);
  if (!value)
    return fatal(
        fmt::format("QUEEN_S3_EMBEDDED={} is not a boolean: use true, 1, yes, on or false, 0, no, off", raw));
  return *value;
}

// Returns all settings except the sink's, which it parses itself.
std::vector<config::Row> node_rows() {
  std::vector<config::Row> out;
  for (const auto rows : {config::engine_rows(), proxy::setting_rows(), proxy::user_setting_rows()})
    out.insert(out.end(), rows.begin(), rows.end());
  return out;
}

Status read_proxy_settings(const Values& values, NodeSettings& out) {
  auto settings = proxy::read_settings(values);
  if (!settings) return std::move(settings).error();
  out.proxy = std::move(*settings);
  if (!out.proxy && values.is_set("QUEEN_PROXY_PORT"))
    out.warnings.push_back(
        {"QUEEN_PROXY_PORT", values.text("QUEEN_PROXY_PORT"), "QUEEN_PROXY_EMBEDDED is off"});
  if (out.proxy && !out.proxy->port && out.security.jwt)
    out.warnings.push_back(
        {"JWT_ENABLED", "true", "it has no effect, because the proxy replaces the broker on PORT"});
  return {};
}

std::vector<std::pair<std::string, std::string>> summarize_by_section(const Values& values) {
  std::vector<std::pair<std::string, std::string>> out;
  std::vector<config::Row> rows = node_rows();
  if (!values.flag("QUEEN_PROXY_EMBEDDED")) rows.resize(config::engine_rows().size());
  for (const config::Row& row : rows) {
    if (row.kind == config::Kind::custom) continue;  // logged separately
    if (out.empty() || out.back().first != row.section) out.emplace_back(row.section, "");
    auto& line = out.back().second;
    if (!line.empty()) line += ' ';
    line += fmt::format("{}={}", row.name, config::masked(row, values.text(row.name)));
  }
  return out;
}

std::vector<std::string> known_names() {
  // The sink reports the first three itself: it ignores two and rejects the third. The others are queenctl's.
  std::vector<std::string> known{"QUEEN_S3_LISTEN", "QUEEN_S3_LOG_FORMAT", "QUEEN_S3_PARTITIONS",
                                 "QUEEN_TOKEN", "QUEEN_TOKEN_FILE"};
  for (const config::Row& row : all_rows()) {
    known.emplace_back(row.name);
    if (row.secret) known.push_back(config::file_variable(row));
  }
  return known;
}

}  // namespace

std::vector<config::Row> all_rows() {
  std::vector<config::Row> out = node_rows();
  for (const auto& row : sink::kSettingRows) {
    const bool unset = std::string_view(row.fallback) == "unset";
    config::Row added{row.name, config::Kind::custom, unset ? "" : row.fallback};
    added.section = "S3 sink";
    added.help = row.help;
    added.choices = row.range;
    const std::string_view name = row.name;
    added.secret = name == "QUEEN_S3_SECRET_KEY" || name == "QUEEN_S3_SESSION_TOKEN";
    out.push_back(added);
  }
  return out;
}

Result<NodeSettings> read_settings(const config::Lookup& environment, const std::vector<std::string>& names,
                                   unsigned cores, const std::string& host_name, std::uint64_t random_bits) {
  if (auto checked = check_plain_settings(environment); !checked) return std::move(checked).error();
  const auto with_files = config::with_secret_files(all_rows(), environment);
  if (!with_files) return with_files.error();
  const config::Lookup& lookup = *with_files;
  for (const char* name : {"QUEEN_S3_SECRET_KEY", "QUEEN_S3_SESSION_TOKEN"})
    register_secret(trim(lookup(name).value_or("")));
  auto values = Values::read(node_rows(), lookup);
  if (!values) return std::move(values).error();
  if (auto valid = validate_values(*values); !valid) return std::move(valid).error();
  NodeSettings out;
  out.log_level = values->text("LOG_LEVEL");
  out.log_json = values->flag("QUEEN_LOG_JSON");
  out.http = http_settings(*values, cores);
  out.api = api_settings(*values);
  out.broker = broker_settings(*values);
  if (auto key = read_encryption_key(lookup, out); !key) return std::move(key).error();
  if (auto keys = read_old_encryption_keys(lookup, out); !keys) return std::move(keys).error();
  out.backup_idle_us = values->integer("QUEEN_BACKUP_IDLE_MS") * 1000;
  out.test_faults = trim(values->text("QUEEN_TEST_FAULTS"));
  out.sync_delay_us = values->integer("QUEEN_TEST_FSYNC_DELAY_MS") * 1000;
  out.warnings = values->warnings();
  if (const auto ms = values->integer("METRICS_FLUSH_MS"); ms < kFlushMsMin)
    out.warnings.push_back(
        {"METRICS_FLUSH_MS", std::to_string(ms), fmt::format("below 1000; {} is used", kFlushMsDefault)});
  out.api.node_name = lookup("HOSTNAME").value_or(host_name);
  out.summary = summarize_by_section(*values);
  auto security = read_security_settings(*values, out.api.node_name, lookup("SSL_CERT_FILE").value_or(""));
  if (!security) return std::move(security).error();
  out.security = *std::move(security);
  out.http.tls = out.security.tls;
  for (const auto& warning : out.security.warnings) out.warnings.push_back(warning);
  if (auto status = read_proxy_settings(*values, out); !status) return std::move(status).error();
  for (auto& warning : config::unknown_names(names, known_names()))
    out.warnings.push_back(std::move(warning));

  auto cluster = read_cluster_settings(*values, out.api.node_name);
  if (!cluster) return std::move(cluster).error();
  auto groups = read_group_settings(*values, *cluster);
  if (!groups) return std::move(groups).error();
  out.groups = *std::move(groups);
  out.api.node_id = cluster->self;
  out.broker.raft = std::move(cluster->raft);
  out.transport = std::move(cluster->transport);
  for (auto& warning : cluster->warnings) out.warnings.push_back(std::move(warning));
  if (auto layout = check_log_layout(out); !layout) return std::move(layout).error();
  const auto enabled = sink_enabled(lookup);
  if (!enabled) return enabled.error();
  if (!*enabled && !trim(lookup("QUEEN_S3_QUEUES").value_or("")).empty()) {
    out.warnings.push_back({"QUEEN_S3_QUEUES", lookup("QUEEN_S3_QUEUES").value_or(""),
                            "QUEEN_S3_EMBEDDED is off, so no queue is exported to S3"});
  }
  if (*enabled && !out.proxy && trim(lookup("QUEEN_S3_QUEUES").value_or("")).empty()) {
    out.warnings.push_back(
        {"QUEEN_S3_EMBEDDED", "true", "QUEEN_S3_QUEUES is empty, so it selects no queue for export to S3"});
  }
  if (*enabled) {
    auto sink = sink::read_settings(lookup, {cluster->self.value, cores, host_name, random_bits});
    if (!sink) return std::move(sink).error();
    out.sink = std::move(*sink);
    out.ca_file = lookup("SSL_CERT_FILE").value_or("");
  }
  return out;
}

}  // namespace queen::app
