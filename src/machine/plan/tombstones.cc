// Tombstones: KV rows from which a sink learns which offsets a removed partition had
// (docs/formats/bucket.md).
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "machine/model/mirrors.h"
#include "machine/model/sink_keys.h"
#include "machine/plan/cycle.h"

namespace queen::machine::detail {
namespace {

// A sink deletes the tombstones that it has processed. This is for a sink that never returns.
constexpr std::int64_t kTombstoneLifetimeUs = kSecondUs * 86'400 * 30;

}  // namespace

void plan_tombstones(Cycle& cycle, std::span<const store::PartitionRow> partitions) {
  if (partitions.empty()) return;
  const std::string& tenant = partitions.front().tenant;
  const std::string& queue = partitions.front().queue;
  const std::set<std::string> sinks = sinks_mirroring(cycle.view, tenant, queue);
  if (sinks.empty()) return;
  std::vector<std::string> lists;
  for (const store::PartitionRow& row : partitions) {
    if (row.last_offset < 0) continue;
    cycle.partition_created_min = std::max(cycle.partition_created_min, row.last_write_at + 1);
    if (lists.empty() || lists.back().size() > cycle.bounds.tombstone_bytes) lists.emplace_back();
    lists.back() += fmt::format(
        R"({}{{"name":{},"id":"{}","logStart":{},"lastOffset":{},"createdAt":{},"lastWriteAt":{}}})",
        lists.back().empty() ? "" : ",", json_string(row.partition), row.uuid.str(), row.log_start,
        row.last_offset, row.created_at, row.last_write_at);
  }
  for (const std::string& sink : sinks) {
    for (const std::string& list : lists) {
      store::KvRow row{.value = fmt::format(R"({{"queue":{},"partitions":[{}]}})", json_string(queue), list),
                       .version = cycle.allocate_kv_version(),
                       .expires_at = cycle.now + kTombstoneLifetimeUs,
                       .created = cycle.now,
                       .updated = cycle.now};
      std::string key = fmt::format("{}{:020}", tombstone_prefix(sink, queue), row.version);
      cycle.emit(KvPut{tenant, std::string(kSinkNamespace), std::move(key), std::move(row)});
    }
  }
}

}  // namespace queen::machine::detail
