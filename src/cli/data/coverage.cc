#include "cli/data/coverage.h"

#include <fmt/format.h>

#include <algorithm>

#include "machine/model/effects.h"
#include "store/schema/keys.h"

namespace queen::cli {

using store::Keyspace;

Coverage::Coverage(CoverageInput input, Findings& findings) : input_(std::move(input)), findings_(findings) {
  input_.store.scan(Keyspace::dlq, {}, {}, [this](BytesView, BytesView value) {
    const auto head = store::DeadLetterHead::decode(value);
    if (head && head->in_log) pinned_.emplace(head->pid, head->offset);
    return true;
  });
}

Status Coverage::entry(const qlog::RecordLocation&, const qlog::Record& record) {
  const auto entry = machine::decode_entry(record.body);
  if (!entry) return entry.error();
  return machine::validate_entry(*entry);
}

Coverage::Partition& Coverage::partition_of(Pid pid) {
  const auto [found, made] = partitions_.try_emplace(pid);
  Partition& partition = found->second;
  if (!made) return partition;
  const auto bytes = input_.store.get(Keyspace::partitions, store::partition_key(pid));
  const auto row = bytes ? store::PartitionRow::decode(*bytes)
                         : Result<store::PartitionRow>(Error{Errc::not_found, "deleted"});
  if (!row) return partition;
  partition.known = true;
  partition.log_start = row->log_start;
  partition.rows_start = row->rows_start;
  partition.last_offset = row->last_offset;
  partition.next = row->log_start;
  return partition;
}

void Coverage::add_finding(const char* rule, const qlog::RecordLocation& place, std::string what) {
  Finding finding;
  finding.rule = rule;
  finding.path = qlog::record_path(input_.directory, place);
  finding.position = place.position;
  finding.what = std::move(what);
  findings_.add(std::move(finding));
}

void Coverage::gap(Pid pid, const Partition& partition, std::int64_t from, std::int64_t to) {
  Finding finding;
  finding.rule = "RD-6";
  finding.path = fmt::format("{}/q{}", input_.directory, partition.log.value);
  finding.keyspace = "partitions";
  finding.key = store::partition_key(pid);
  finding.what =
      fmt::format("offsets {} to {} of partition {} are missing from the logs", from, to, pid.value);
  findings_.add(std::move(finding));
}

void Coverage::message(const qlog::RecordLocation& place, const qlog::Record& record) {
  // Records past the checkpoint have no rows yet. Recovery validates them against their entries.
  if (!input_.store_known || record.seq > input_.durable.durable_index) return;
  const Pid pid{record.pid};
  Partition& partition = partition_of(pid);
  const auto base = static_cast<std::int64_t>(record.base_offset);
  const std::int64_t end = base + record.count;  // exclusive
  pinned_.erase(pinned_.lower_bound({pid, base}), pinned_.lower_bound({pid, end}));
  if (!partition.known || end <= partition.log_start) return;
  partition.log = place.log;
  if (end - 1 > partition.last_offset)
    return add_finding("RD-6", place,
                       fmt::format("the record of partition {} ends at offset {}, the partition at {}",
                                   pid.value, end - 1, partition.last_offset));
  // The first record may begin below the first offset that is retained.
  const bool first = partition.next == partition.log_start;
  if (base < partition.next && !first)
    add_finding("RD-6", place,
                fmt::format("offset {} of partition {} also appears in an earlier record", base, pid.value));
  if (base > partition.next) gap(pid, partition, partition.next, base - 1);
  partition.next = std::max(partition.next, end);
  compare_row(place, record, partition);
}

void Coverage::compare_row(const qlog::RecordLocation& place, const qlog::Record& record,
                           const Partition& partition) {
  const auto base = static_cast<std::int64_t>(record.base_offset);
  const std::int64_t last = base + record.count - 1;
  const auto bytes = input_.store.get(Keyspace::txns, store::txns_key(Pid{record.pid}, base));
  if (!bytes && (last < partition.rows_start || !input_.store_complete)) return;
  const auto name = fmt::format("the append row of partition {} at offset {}", record.pid, base);
  if (!bytes) return add_finding("consistency", place, name + " is missing from the store");
  const auto row = store::AppendRowView::decode(*bytes);
  if (!row) return;
  if (row->end == last && row->created_at == record.created_at && row->hashes == record.hashes()) return;
  add_finding("consistency", place, name + " differs from this record in end offset, timestamp or hashes");
}

void Coverage::finish() {
  if (!input_.store_known) return;
  input_.store.scan(Keyspace::partitions, {}, {}, [&](BytesView key, BytesView) {
    const auto pid = store::parse_partition_key(key);
    if (!pid) return true;
    const Partition& partition = partition_of(*pid);
    if (partition.known && partition.next <= partition.last_offset)
      gap(*pid, partition, partition.next, partition.last_offset);
    return true;
  });
  // The retained ones have been reported as gaps.
  for (const auto& [pid, offset] : pinned_) {
    const Partition& partition = partition_of(pid);
    if (offset >= partition.log_start) continue;
    Finding finding;
    finding.rule = "RD-6";
    finding.path = input_.directory;
    finding.keyspace = "partitions";
    finding.key = store::partition_key(pid);
    finding.what =
        fmt::format("offset {} of partition {} is missing from the logs, and a dead letter refers to it",
                    offset, pid.value);
    findings_.add(std::move(finding));
  }
}

}  // namespace queen::cli
