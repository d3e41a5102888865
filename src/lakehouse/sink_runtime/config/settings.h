// The settings of the sinks of a node, and of each sink.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "lake/record_writer.h"
#include "s3/http_client.h"
#include "s3/object_store.h"
#include "sink_format/columns_row.h"
#include "sink_format/documents.h"
#include "sink_format/layout.h"
#include "sink_format/model/bounds.h"

namespace queen::config {
class Reader;
}

namespace queen::sink {

// Where a sink starts reading a queue that it has not copied before. The caller resolves `new_queues` to
// `latest` or `earliest` before it creates a WindowEngine.
enum class StartFrom : std::uint8_t { latest, earliest, new_queues };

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

// The schema registry with which a sink decodes values. There is none if `url` is empty.
struct RegistrySettings {
  std::string url, user, password, ca_pem;
  std::vector<std::string> queues;  // the queues whose values are decoded; empty means all
};

// The AWS Glue database in which a sink lists its tables. There is none if `database` is empty.
struct GlueSettings {
  std::string database, endpoint;
  // How much longer the deletion of a table's old files waits if the table's entry in Glue still uses them.
  std::int64_t wait_us = 21'600'000'000;
};

// Settings of one sink: source queues, destination and format.
struct UnitSettings : s3::BucketSettings {
  bool all_queues = false;  // the sink copies every queue (`*`); `queues` is then empty
  // The queues to copy, without duplicates, in the order given. Empty only if `all_queues` is set.
  std::vector<std::string> queues;
  std::string prefix = "queen";
  lake::Kind kind;  // file format and compression of the data objects
  Layout layout = Layout::merged;
  Align align = Align::hour;
  TableFormat table = TableFormat::none;  // `iceberg` requires the file format Parquet
  bool maintenance = false;  // whether the sink merges, expires and deletes files; requires Iceberg
  ColumnMode columns = ColumnMode::manual;  // has an effect only if the file format is Parquet
  int snapshot_days = 1;
  GlueSettings glue;  // may be set only if the sink keeps Iceberg tables
  StartFrom start = StartFrom::latest;
  bool holds = false;  // whether the log keeps every message until this sink has committed it
  std::uint64_t target_bytes = 128ULL << 20;
  std::int64_t max_window_us = 300'000'000;
  std::string sink = "default";
  RegistrySettings registry;  // may be set only if the file format is Parquet

  bool mirrors(const std::string& queue) const { return all_queues || std::ranges::count(queues, queue) > 0; }
  bool decodes(const std::string& queue) const {
    return !registry.url.empty() && mirrors(queue) &&
           (registry.queues.empty() || std::ranges::count(registry.queues, queue) > 0);
  }
};

// Settings shared by all sinks of a node.
struct NodeSettings {
  int threads = 1;  // number of threads that encode data objects
  std::int64_t shutdown_grace_us = 30'000'000;
  std::uint64_t memory_bytes = 512ULL << 20;
  std::uint64_t read_cache_bytes = 256ULL << 20;
  int fetch_concurrency = 4;
  std::int64_t discovery_interval_us = 2'000'000;
  std::int64_t safe_guard_us = 5'000'000;
  std::int64_t redo_wait_us = 90'000'000;
  std::int64_t lease_ttl_us = 30'000'000;
  // No other node can take a queue over, so the leases of queues may last long, and one under another name is
  // this node's from before a restart.
  bool is_only_owner = false;
  std::int64_t queue_lease_ttl_us() const { return is_only_owner ? 120'000'000 : lease_ttl_us; }
  std::uint64_t multipart_threshold_bytes = 64ULL << 20;
  std::uint64_t checkpoint_every = 20;
  std::int64_t maintenance_interval_us = 300'000'000;
  std::int64_t delete_grace_us = 3'600'000'000;
  // How long a window waits before it asks the schema registry again for an id that was not found. No
  // variable sets it; the simulator shortens it.
  std::int64_t unknown_schema_wait_us = 10'000'000;
  // How many bytes of a table's files maintenance rewrites in a day to fill columns, unless an operator asks.
  // No variable sets it; tests lower it.
  std::uint64_t fill_bytes_per_day = 16ULL << 30;
  // How many bytes of replaced files a latest table of any size may have. No variable sets it; tests lower
  // it.
  std::uint64_t replaced_bytes_allowed = 10ULL << 30;
  std::string instance;  // this node's name in the sink's lease rows; never blank
  CrashPoint crash_at = CrashPoint::never;
  Bounds bounds = {};
};

struct SinkSettings {
  std::optional<UnitSettings> environment;  // the default tenant's sink, if any
  NodeSettings node;
};

// Host and node properties from which defaults are derived.
struct SettingsContext {
  std::uint64_t node_id = 1;
  unsigned cores = 1;
  std::string host_name{};                  // may be empty
  std::uint64_t memory_bytes = UINT64_MAX;  // the memory limit of the process
};

// These functions read the sink's settings from `in`. Their results are valid only if `in` has no error
// afterwards. The arguments `node` and `unit` supply the defaults.
SinkSettings read_settings(config::Reader& in, const SettingsContext& context);
NodeSettings read_node_settings(config::Reader& in, const SettingsContext& context, NodeSettings node = {});
// Queue names that, if given, replace the setting QUEEN_S3_QUEUES. Unlike there, a name may contain commas.
using QueueList = std::optional<std::vector<std::string>>;
UnitSettings read_unit_settings(config::Reader& in, const QueueList& queues = {}, UnitSettings unit = {});
// Reads only the settings that a reader of the lake needs: the bucket, its credentials, the key prefix, the
// time alignment and the sink's name.
UnitSettings read_lake_location(config::Reader& in);

// Returns the host of UnitSettings::endpoint. An IPv6 address keeps its brackets.
std::string_view endpoint_host(std::string_view endpoint);

// Formats the settings for the startup log. Omits the credentials and all but the last four characters of a
// KMS key id.
std::string start_line(const UnitSettings& unit, const NodeSettings& node, std::string_view tenant,
                       std::string_view version);

// Returns the limit on what is read from the bucket at a time. Downloads are not charged to the memory
// budget, so an untrusted endpoint could otherwise exhaust the node's memory.
std::uint64_t download_bytes_max(const UnitSettings& unit, const NodeSettings& node);

// How long the sink keeps an object in the bucket after nothing refers to it any more, in µs.
std::int64_t delete_grace_us(const NodeSettings& node);

// Returns the S3 client settings for `unit`.
s3::ClientSettings client_settings(const UnitSettings& unit, const NodeSettings& node);
s3::HttpSettings registry_client_settings(const UnitSettings& unit);

}  // namespace queen::sink
