// KV rows from which a sink learns of messages that it can no longer discover (docs/formats/bucket.md).
//
// A tombstone has the offsets of a removed partition.
//
// An early removal concerns a partition that is older than the sink. The sink need not mirror the messages
// that such a partition had lost before the sink registered. So the sink's first run stores the offset at
// which each such partition begins, which is called its baseline. That run needs the bucket, and may come
// days after the registration. Until then, the first removal from each such partition records the first
// removed offset in a row, so that the run can count the messages as lost. The sink deletes these rows once
// it has its baseline.
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "machine/model/mirrors.h"
#include "machine/model/sink_keys.h"
#include "machine/plan/partition_start.h"

namespace queen::machine::detail {
namespace {

// A sink deletes the tombstones (KV rows about deleted partitions) that it has processed. They also expire,
// in case the sink never returns.
constexpr std::int64_t kTombstoneLifetimeUs = kSecondUs * 86'400 * 30;

void put_sink_row(Cycle& cycle, const std::string& tenant, std::string key, std::string value,
                  std::uint64_t version) {
  store::KvRow row{.value = std::move(value),
                   .version = version,
                   .expires_at = cycle.now + kTombstoneLifetimeUs,
                   .created = cycle.now,
                   .updated = cycle.now};
  cycle.emit(KvPut{tenant, std::string(kSinkNamespace), std::move(key), std::move(row)});
}

bool has_baseline(const View& view, const store::Queue& queue, std::string_view sink) {
  const auto has = [&](std::string_view document) {
    const std::string key = sink_document_key(sink, queue.name, document);
    return store::kKv.contains(view, {queue.tenant, kSinkNamespace, key});
  };
  return has("committed") || has("baseline");
}

// Returns the time just after the sink announced in the KV store that it copies the queue, or INT64_MAX if it
// has not. The sink must copy every message of a partition created from then on.
std::int64_t registered_since_us(const View& view, const store::Queue& queue, const std::string& sink) {
  std::int64_t since_us = INT64_MAX;
  for (const std::string& prefix : {std::string(kMirrorAllPrefix), mirror_prefix(queue.name)})
    if (const auto row = sink_row(view, queue.tenant, prefix + sink))
      since_us = std::min(since_us, row->updated + 1);
  return since_us;
}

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
      const std::uint64_t version = cycle.allocate_kv_version();
      put_sink_row(cycle, tenant, fmt::format("{}{:020}", tombstone_prefix(sink, queue), version),
                   fmt::format(R"({{"queue":{},"partitions":[{}]}})", json_string(queue), list), version);
    }
  }
}

void plan_early_removal(Cycle& cycle, Pid pid, const Removal& removal) {
  const store::Partition partition = cycle.view.partition(pid).value();
  const store::Queue& queue = *cycle.view.queue(partition.queue);

  for (const std::string& sink : sinks_mirroring(cycle.view, queue.tenant, queue.name)) {
    if (has_baseline(cycle.view, queue, sink)) continue;
    const auto start_us = mirrored_from_us(cycle.view, queue.tenant, queue.name, sink);
    const std::int64_t since_us = start_us ? *start_us : registered_since_us(cycle.view, queue, sink);
    if (partition.created_at >= since_us) continue;

    // A KV row tells the sink the first offset of the partition that was removed before it could be copied.
    // Keep an existing row, which has an earlier offset, unless it was written before the time from which the
    // sink copies (`since_us`): the sink never needed the messages that were removed then.
    std::string key = early_removal_key(sink, queue.name, cycle.view.partition_name(pid));
    const auto earlier = sink_row(cycle.view, queue.tenant, key);
    if (earlier && earlier->live_at(cycle.now) && earlier->updated + 1 >= since_us) continue;

    // Find the first removed offset that the sink needed. A sink that starts at `latest` needs only the
    // messages from its starting time on; if the timestamps to search are no longer in memory, all removed
    // messages count as needed.
    std::int64_t first = partition.log_start;
    if (start_us) {
      if (removal.oldest_live_at && *removal.oldest_live_at < *start_us) continue;
      const auto found = store::search_timestamp(cycle.view, pid, partition, first, *start_us);
      if (!found.cold) first = found.offset;
    }
    if (first < removal.end)
      put_sink_row(cycle, queue.tenant, std::move(key), std::to_string(first), cycle.allocate_kv_version());
  }
}

}  // namespace queen::machine::detail
