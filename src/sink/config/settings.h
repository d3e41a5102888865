// Parsed sink settings, read once at startup. settings_table.h describes each setting.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "lake/record_writer.h"
#include "s3/object_store.h"
#include "sink/format/layout.h"
#include "sink/window/window_engine.h"

namespace queen::sink {

inline constexpr std::uint64_t kMiB = 1ULL << 20;

// Points in the commit sequence at which a crash test can abort the process.
enum class CrashPoint : std::uint8_t {
  never,
  after_intent,
  mid_upload,
  after_upload,
  before_commit,
  after_commit
};
std::string_view name_of(CrashPoint point);

// The table metadata that is written beside the data objects.
enum class TableFormat : std::uint8_t { none, iceberg };
constexpr std::string_view name_of(TableFormat table) {
  return table == TableFormat::iceberg ? "iceberg" : "none";
}

// Settings of one sink: source queues, destination and format.
struct UnitSettings {
  bool all_queues = false;          // `*`; then `queues` is empty
  std::vector<std::string> queues;  // unique, in the order given; not empty unless `all_queues`
  std::string endpoint;             // without a trailing slash
  std::string region;
  std::string bucket;
  s3::CredentialSource credentials = s3::CredentialSource::keys;  // a tenant cannot choose `chain`
  std::string access_key;
  std::string secret_key;
  std::string session_token;
  std::string prefix = "queen";
  bool path_style = false;
  s3::Sse sse = s3::Sse::off;
  std::string sse_kms_key_id;
  lake::Kind kind;  // format and codec
  Layout layout = Layout::merged;
  Align align = Align::hour;
  TableFormat table = TableFormat::none;  // `iceberg` only with Parquet
  StartFrom start = StartFrom::latest;
  std::uint64_t target_bytes = 128ULL << 20;
  std::int64_t max_window_us = 300'000'000;
  std::string sink = "default";
  bool untrusted_endpoint = false;  // a tenant chose it, not the operator
};

// Settings shared by all sinks of a node.
struct NodeSettings {
  int threads = 1;  // object encoding threads
  std::int64_t shutdown_grace_us = 30'000'000;
  std::uint64_t memory_bytes = 512ULL << 20;
  int fetch_concurrency = 4;
  std::int64_t discovery_interval_us = 2'000'000;
  std::int64_t safe_guard_us = 5'000'000;
  std::int64_t redo_wait_us = 90'000'000;
  std::int64_t lease_ttl_us = 30'000'000;
  std::uint64_t multipart_threshold_bytes = 64ULL << 20;
  std::uint64_t checkpoint_every = 20;
  std::string instance;             // never blank
  bool instance_generated = false;  // `instance` is random because the node has no id
  CrashPoint crash_at = CrashPoint::never;
};

struct SinkSettings {
  std::optional<UnitSettings> environment;  // the default tenant's sink; unset without QUEEN_S3_QUEUES
  NodeSettings node;
  std::vector<std::string> ignored;  // standalone-sink variables that are set but have no effect
};

// Host and node properties from which defaults are derived.
struct SettingsContext {
  std::uint64_t node_id = 1;
  unsigned cores = 1;
  std::string os_host_name;       // may be blank
  std::uint64_t random_bits = 0;  // for a generated instance name
};

using Lookup = std::function<std::optional<std::string>(std::string_view)>;

// Reads every variable in settings_table.h except QUEEN_S3_EMBEDDED, which must be true. Values are trimmed,
// blank means unset, and enumerated values ignore case. Errors: invalid. The message starts with
// `QUEEN_S3_EMBEDDED=true: `, names the variable and never contains the secret key.
Result<SinkSettings> read_settings(const Lookup& lookup, const SettingsContext& context);

// Formats the settings for the startup log. Omits the credentials and all but the last four characters of a
// KMS key id.
std::string start_line(const UnitSettings& unit, const NodeSettings& node, std::string_view tenant,
                       std::string_view version);

// Returns the limit on what is read from the bucket at a time. Downloads are not charged to the memory
// budget, so an untrusted endpoint could otherwise exhaust the node's memory.
std::uint64_t download_bytes_max(const UnitSettings& unit, const NodeSettings& node);

// Returns the S3 client settings for `unit`.
s3::ClientSettings client_settings(const UnitSettings& unit, const NodeSettings& node);

}  // namespace queen::sink
