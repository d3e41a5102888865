// The part of PartitionTable that finds records which left the log before discovery saw them.
#include <algorithm>

#include "sink/window/partition_table.h"

namespace queen::sink::detail {

void PartitionTable::check_trimmed(const ChangedRow& row) {
  if (row.log_start == 0) return;
  unverified_lost_.push_back(
      {{row.name, 0, row.log_start - 1, row.created_at, row.last_write_at}, row.log_start});
}

void PartitionTable::merge_tombstones(const ChangedPage& page, std::int64_t t_prev) {
  for (const Tombstone& tombstone : page.tombstones)
    for (const ChangedRow& row : tombstone.partitions) merge_removed(row, page.safe_time, t_prev);
  replaced_.clear();
}

void PartitionTable::merge_removed(const ChangedRow& row, std::int64_t safe_time, std::int64_t t_prev) {
  OffsetRange range{row.name, 0, static_cast<std::uint64_t>(row.last_offset), row.created_at,
                    row.last_write_at};
  const auto tracked = partitions_.find(row.name);
  const auto restored = restored_.find(row.name);
  if (tracked != partitions_.end() && tracked->second.id == row.id) {
    Partition& partition = tracked->second;
    partition.last_offset = row.last_offset;
    partition.last_write_at = row.last_write_at;
    mark_unread_lost(partition);
    partition.next = partition.log_start = range.to + 1;
    partition.caught_up_at = std::max(partition.caught_up_at, safe_time);
  } else if (const auto replaced = replaced_.find(row.id->str()); replaced != replaced_.end()) {
    range.from = replaced->second;
    if (range.from <= range.to) lost_.push_back(std::move(range));
  } else if (row.last_write_at < t_prev) {
    skipped_ += range.count() - row.log_start;
  } else if (restored != restored_.end() && restored->second.id == row.id) {
    range.from = restored->second.offset;
    if (range.from <= range.to) unverified_lost_.push_back({range, range.from, true});
  } else {
    // Its last record, at least, belongs in the lake.
    unverified_lost_.push_back({range, std::min(row.log_start, range.to)});
  }
}

void PartitionTable::keep_unverified_lost(const OffsetRanges& lost) {
  for (const OffsetRange& range : lost) unverified_lost_.push_back({range, range.from, true});
}

bool PartitionTable::has_lost(std::int64_t created_before) const {
  const auto due = [&](const OffsetRange& range) { return range.ts_min < created_before; };
  return std::ranges::any_of(lost_, due) ||
         std::ranges::any_of(unverified_lost_, [&](const RemovedRange& one) {
           return one.mirrored_from <= one.range.to && due(one.range);
         });
}

bool PartitionTable::follows_buffered(const LostRange& range) const {
  const auto found = partitions_.find(range.partition);
  if (found == partitions_.end()) return false;
  const RecordList& buffer = found->second.buffer;
  const auto first = buffer.lower_bound(range.ts_min);
  return first != buffer.end() && (*first).ts <= range.ts_max && (*first).offset < range.from;
}

Baseline PartitionTable::baseline(std::int64_t created_before) const {
  Baseline out;
  const auto add = [&](const std::string& name, std::int64_t created_at, std::uint64_t offset) {
    if (created_at == 0 || created_at >= created_before) return;
    std::uint64_t& first = out.try_emplace(name, offset).first->second;
    first = std::min(first, offset);
  };
  for (const auto& [name, partition] : partitions_)
    add(name, partition.created_at,
        partition.buffer.empty() ? partition.next : partition.buffer.front().offset);
  for (const LostRange& range : lost_) add(range.partition, range.ts_min, range.from);
  return out;
}

}  // namespace queen::sink::detail
