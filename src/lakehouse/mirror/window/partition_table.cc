#include "mirror/window/partition_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "base/invariant.h"
#include "base/prefetch.h"

namespace queen::sink::detail {
namespace {

std::uint64_t end_of(const ChangedRow& row) {
  return static_cast<std::uint64_t>(row.last_offset + 1);
}

// Returns the offsets of a listed partition from `from` on, up to `end`, which must be higher.
LostRange range_in(const ChangedRow& row, std::uint64_t from, std::uint64_t end) {
  return {.partition = row.name,
          .from = from,
          .to = end - 1,
          .ts_min = row.created_at,
          .ts_max = row.last_write_at};
}

}  // namespace

PartitionTable::Partition* PartitionTable::find(Pid pid) {
  const auto found = row_of_.find(pid);
  return found == row_of_.end() ? nullptr : &rows_[found->second];
}

// --- Discovery ---

void PartitionTable::merge(ChangedRow row, const PageContext& page) {
  if (page.located_at) located_at_ = *page.located_at;
  Partition* partition = find(row.pid);
  if (partition == nullptr) return add_row(std::move(row), page);

  update(*partition, row, page);
  await(*partition);
}

// Starts to track a partition that is new, or has been idle. One that has nothing to read may stay without a
// row.
void PartitionTable::add_row(ChangedRow row, const PageContext& page) {
  const Uuid key = position_key(row.name, row.id);
  const auto logged = log_.track(key);
  const bool was_idle = logged && logged->use == Use::idle;
  std::optional<std::uint64_t> saved = take_restored(row);
  if (!saved && logged) saved = std::uint64_t{logged->offset};

  // Without a saved position, nothing says whether the offsets that have left the log ever reached the lake.
  const bool written_since = row.last_write_at >= std::min(page.t_prev, page.unreported_from);
  if (!saved && written_since && row.log_start > 0)
    add_unverified({.range = range_in(row, 0, row.log_start), .mirrored_from = row.log_start});

  Partition partition{.pid = row.pid,
                      .id = row.id,
                      .name = std::move(row.name),
                      .position = saved.value_or(row.log_start),
                      .created_at = row.created_at,
                      .from_checkpoint = saved && !was_idle};
  if (partition.from_checkpoint) skipped_ += *saved - std::min(*saved, row.log_start);
  update(partition, row, page);

  const bool all_committed = row.last_write_at < page.t_prev && !partition.has_unread();
  if (all_committed && (was_idle || rows_.size() >= rows_max_))
    return log_.put(key, partition.position, Use::idle);

  row_of_.emplace(partition.pid, static_cast<std::uint32_t>(rows_.size()));
  await(rows_.emplace_back(std::move(partition)));
}

void PartitionTable::update(Partition& partition, const ChangedRow& row, const PageContext& page) {
  partition.last_write_at = std::max(partition.last_write_at, row.last_write_at);
  partition.end = std::max(partition.end, end_of(row));
  partition.log_start = std::max(partition.log_start, row.log_start);

  if (page.located_at) partition.position_is_early = true;
  lose_to(partition, partition.log_start);
  if (page.located_at) locate(partition, row, page);
}

// Moves the position to the first offset that is not older than the time from which the sink will read. If
// the log cannot tell that offset, the position stays, and the first read of the partition finds a gap.
void PartitionTable::locate(Partition& partition, const ChangedRow& row, const PageContext& page) {
  const auto located = row.last_write_at < *page.located_at ? end_of(row) : row.located;
  if (!located) return;
  partition.position_is_early = false;
  skipped_ += *located - std::min(*located, partition.position);

  // A node that has not applied the log up to that time may have fewer offsets than the checkpoint.
  const bool applied = page.safe_time + 1 >= *page.located_at;
  partition.position = applied ? *located : std::max(*located, partition.position);
}

void PartitionTable::await(Partition& partition) {
  if (!partition.has_unread() || std::exchange(partition.awaited, true)) return;
  awaited_.emplace(partition.last_write_at, partition.pid);
}

std::optional<std::uint64_t> PartitionTable::take_restored(const ChangedRow& row) {
  if (restored_.empty()) return std::nullopt;
  const auto found = restored_.find(row.name);
  if (found == restored_.end() || found->second.id.value_or(row.id) != row.id) return std::nullopt;

  INVARIANT(restored_bytes_ >= restored_bytes_of(found->second),
            "the position of {} exceeds the {} restored bytes", row.name, restored_bytes_);
  restored_bytes_ -= restored_bytes_of(found->second);
  return restored_.extract(found).mapped().offset;
}

void PartitionTable::merge_tombstones(std::span<const Tombstone> tombstones, std::int64_t t_prev) {
  if (tombstones.empty()) return;

  // A tombstone names a partition by its UUID, not by its pid.
  boost::unordered_flat_map<BytesView, Partition*, std::hash<BytesView>> by_id;
  for (const Tombstone& tombstone : tombstones)
    for (const ChangedRow& row : tombstone.partitions) by_id.emplace(row.id.view(), nullptr);
  for (Partition& partition : rows_)
    if (const auto found = by_id.find(partition.id.view()); found != by_id.end()) found->second = &partition;

  for (const Tombstone& tombstone : tombstones)
    for (const ChangedRow& row : tombstone.partitions) merge_deleted(row, by_id.at(row.id.view()), t_prev);
}

// Accounts for the last offsets of a deleted partition. `partition` is its row, or null if it has none.
void PartitionTable::merge_deleted(const ChangedRow& row, Partition* partition, std::int64_t t_prev) {
  const auto logged = log_.erase(position_key(row.name, row.id));
  if (partition != nullptr) {
    partition->deleted = true;
    partition->end = partition->log_start = end_of(row);
    partition->last_write_at = row.last_write_at;
    return lose_to(*partition, partition->end);
  }

  if (logged && logged->use == Use::idle) {
    if (logged->offset < end_of(row)) add_lost(range_in(row, logged->offset, end_of(row)));
    return;
  }
  if (row.last_write_at < t_prev) {
    skipped_ += end_of(row) - row.log_start;
    return;
  }

  const auto restored = restored_.find(row.name);
  const bool named = restored != restored_.end() && restored->second.id == row.id;
  if (named || logged) {
    const std::uint64_t from = named ? restored->second.offset : logged->offset;
    if (from < end_of(row))
      add_unverified(
          {.range = range_in(row, from, end_of(row)), .mirrored_from = from, .after_checkpoint = true});
    return;
  }

  // The sink has no position for the partition, but its last write is newer than the lake, so at least its
  // last record belongs there.
  add_unverified(
      {.range = range_in(row, 0, end_of(row)), .mirrored_from = std::min(row.log_start, end_of(row) - 1)});
}

void PartitionTable::lose_unread() {
  for (Gap& gap : std::exchange(gaps_, {})) lose_to(gap, gap.range.to + 1);
  for (Partition& partition : rows_) {
    partition.log_start = partition.end;
    lose_to(partition, partition.end);
  }
}

// --- Reads ---

Status PartitionTable::advance(std::span<Append> appends) {
  // Consecutive appends are of unrelated partitions. Finding all rows first lets their cache misses overlap.
  std::vector<Partition*> partitions;
  partitions.reserve(appends.size());
  for (const Append& append : appends) {
    const Partition* partition = partitions.emplace_back(find(append.pid));
    if (partition != nullptr) prefetch_bytes(partition, sizeof *partition);
  }

  for (std::size_t i = 0; i < appends.size(); ++i) {
    Append& append = appends[i];
    Partition* partition = partitions[i];
    if (partition == nullptr)
      return Error{Errc::corrupt,
                   fmt::format("a read has returned partition id {}, which discovery has not listed",
                               append.pid.value)};
    if (append.offset < partition->position)
      return Error{Errc::corrupt,
                   fmt::format("a read has returned offset {} of partition {}, where the sink is at {}",
                               append.offset, partition->name, partition->position)};

    if (append.offset > partition->position) gaps_.push_back(skip_to(*partition, append.offset));
    partition->position = append.end();
    partition->position_is_early = false;
    append.weight += append.count * partition->name.size();
  }
  return {};
}

bool PartitionTable::pass_frontier(std::int64_t frontier) {
  while (!awaited_.empty()) {
    const auto [time, pid] = awaited_.top();
    Partition* partition = find(pid);
    const bool unread = partition != nullptr && partition->has_unread();
    if (unread && time >= frontier) return true;

    awaited_.pop();
    if (partition == nullptr) continue;
    if (unread && partition->last_write_at < frontier) gaps_.push_back(skip_to(*partition, partition->end));
    partition->awaited = false;
    await(*partition);  // it may have been written again since it was added
  }
  return false;
}

PartitionTable::Gap PartitionTable::skip_to(Partition& partition, std::uint64_t end) {
  INVARIANT(end > partition.position, "{} skips from {} to {}", partition.name, partition.position, end);
  return {.pid = partition.pid,
          .id = partition.id,
          .range = {.partition = partition.name,
                    .from = std::exchange(partition.position, end),
                    .to = end - 1,
                    .ts_min = partition.created_at,
                    .ts_max = partition.last_write_at},
          .may_be_early = partition.position_is_early,
          .from_checkpoint = partition.from_checkpoint};
}

std::vector<FetchRequest> PartitionTable::gap_requests(std::size_t count, std::uint64_t bytes_max) const {
  std::vector<FetchRequest> requests;
  for (std::size_t i = 0; i < std::min(count, gaps_.size()); ++i)
    requests.push_back({.partition = gaps_[i].range.partition,
                        .offset = gaps_[i].range.from,
                        .bytes_max = bytes_max,
                        .pid = gaps_[i].pid});
  return requests;
}

PartitionTable::GapsClosed PartitionTable::close_gaps(std::span<const FetchedEntry> entries,
                                                      std::int64_t t_prev) {
  INVARIANT(entries.size() <= gaps_.size(), "{} responses for {} gaps", entries.size(), gaps_.size());
  GapsClosed out;
  for (std::size_t i = 0; i < entries.size() && out.consistent; ++i) {
    const std::uint64_t from = gaps_[i].range.from;
    out.consistent = close_gap(gaps_[i], entries[i], t_prev);
    out.progress = out.progress || gaps_[i].range.from > from;
  }

  const auto fetched = gaps_.begin() + std::ssize(entries);
  const auto is_closed = [](const Gap& gap) { return gap.range.from > gap.range.to; };
  gaps_.erase(std::remove_if(gaps_.begin(), fetched, is_closed), fetched);
  return out;
}

// Accounts for the first offsets of a gap, as far as one fetch explains them.
Status PartitionTable::close_gap(Gap& gap, const FetchedEntry& entry, std::int64_t t_prev) {
  const bool answered = entry.outcome != Fetched::unreadable;
  if (entry.deferred || !answered) return {};
  const bool deleted = entry.id != gap.id;
  lose_to(gap, deleted ? gap.range.to + 1 : entry.log_start);

  for (const FetchedRecord& record : entry.records) {
    // The sink is not meant to read this record, nor any before it, whether or not the log has them.
    if (record.ts < located_at_) {
      gap.range.from = std::max(gap.range.from, record.offset + 1);
      continue;
    }

    lose_to(gap, record.offset);
    if (gap.range.from > gap.range.to) break;
    if (record.ts >= t_prev)
      return Error{Errc::corrupt,
                   fmt::format("a read has passed offset {} of partition {}, which is in the log",
                               record.offset, gap.range.partition)};
    lose_to(gap, record.offset + 1);  // its window is already committed
  }
  return {};
}

// --- Losses ---

void PartitionTable::lose_to(Partition& partition, std::uint64_t end) {
  if (end <= partition.position) return;
  Gap gap = skip_to(partition, end);
  lose_to(gap, end);
}

// Counts the gap's offsets below `end` as lost, and removes them from it.
void PartitionTable::lose_to(Gap& gap, std::uint64_t end) {
  end = std::min(end, gap.range.to + 1);
  if (end <= gap.range.from) return;
  LostRange lost = gap.range;
  lost.to = end - 1;
  gap.range.from = end;

  if (!gap.may_be_early) return add_lost(std::move(lost));
  const std::uint64_t from = lost.from;
  add_unverified({.range = std::move(lost), .mirrored_from = from, .after_checkpoint = gap.from_checkpoint});
}

void PartitionTable::add_lost(LostRange range) {
  if (!trim_erased_ || trim_erased_(range)) lost_.push_back(std::move(range));
}

void PartitionTable::add_unverified(RemovedRange removed) {
  if (trim_erased_ && !trim_erased_(removed.range)) return;
  removed.mirrored_from = std::max(removed.mirrored_from, removed.range.from);
  unverified_lost_.push_back(std::move(removed));
}

std::vector<LostRange> PartitionTable::take_lost(std::int64_t t_end, const WindowBuffer& rest) {
  for (RemovedRange& removed : take_unverified_lost()) {
    removed.range.from = removed.mirrored_from;
    if (removed.range.from <= removed.range.to) lost_.push_back(std::move(removed.range));
  }
  if (lost_.empty()) return {};

  // A range names its partition by name, and tells it from others of that name by its times.
  std::multimap<std::string_view, Append> first_left;
  for (const auto& [pid, append] : rest.first_appends()) first_left.emplace(name_of(pid), append);
  const auto follows_a_record = [&](const LostRange& range) {
    const auto [begin, end] = first_left.equal_range(range.partition);
    return std::any_of(begin, end, [&](const auto& named) {
      const Append& first = named.second;
      return first.ts >= range.ts_min && first.ts <= range.ts_max && first.offset < range.from;
    });
  };

  std::vector<LostRange> reported;
  for (LostRange& range : std::exchange(lost_, {})) {
    const bool later = range.ts_min >= t_end || follows_a_record(range);
    (later ? lost_ : reported).push_back(std::move(range));
  }
  return reported;
}

void PartitionTable::keep_lost(std::vector<LostRange> lost) {
  lost_.insert(lost_.begin(), std::make_move_iterator(lost.begin()), std::make_move_iterator(lost.end()));
}

void PartitionTable::keep_unverified_lost(const OffsetRanges& lost) {
  for (const OffsetRange& range : lost)
    add_unverified({.range = range, .mirrored_from = range.from, .after_checkpoint = true});
}

bool PartitionTable::has_lost(std::int64_t created_before) const {
  const auto due = [&](const OffsetRange& range) { return range.ts_min < created_before; };
  return std::ranges::any_of(lost_, due) ||
         std::ranges::any_of(unverified_lost_, [&](const RemovedRange& one) {
           return one.mirrored_from <= one.range.to && due(one.range);
         });
}

// --- Checkpoints ---

void PartitionTable::restore_positions(const Checkpoint& checkpoint) {
  for (const CheckpointPosition& position : checkpoint.positions)
    if (restored_.insert_or_assign(position.partition, position).second)
      restored_bytes_ += restored_bytes_of(position);
  log_.restore(checkpoint);
}

Checkpoint PartitionTable::positions(std::uint64_t k, std::int64_t t_end, const WindowBuffer& rest) {
  INVARIANT(gaps_.empty(), "checkpoint {} would pass {} gaps", k, gaps_.size());
  const ByPid<Append> first_left = rest.first_appends();

  // A checkpoint has one position for a name. The rows are in the order of their listing, so that of the
  // newest partition stays.
  std::map<std::string_view, CheckpointPosition> named;
  for (const Partition& partition : rows_) {
    const auto left = first_left.find(partition.pid);
    const std::uint64_t offset = left != first_left.end() ? left->second.offset : partition.position;

    // Save nothing for a partition that was created after the window, and whose first records have left the
    // log. Only a later window can report that loss, and a restart from the saved position would miss it.
    if (partition.created_at >= t_end && offset > 0) continue;

    if (rows_.size() > rows_max_) {
      log_.put(position_key(partition.name, partition.id), offset, Use::tracked);
    } else {
      named[partition.name] = {.partition = partition.name, .offset = offset, .id = partition.id};
    }
  }

  Checkpoint checkpoint{.k = k, .t_end = t_end, .positions = {}};
  for (auto& [name, position] : named) checkpoint.positions.push_back(std::move(position));
  log_.add_to(checkpoint, rows_max_);
  return checkpoint;
}

std::optional<Checkpoint> PartitionTable::idle_positions(std::uint64_t k, std::int64_t t_end) {
  if (log_.count(Use::idle) == 0) return std::nullopt;
  Checkpoint checkpoint{.k = k, .t_end = t_end, .positions = {}};
  log_.add_to(checkpoint, rows_max_);
  return checkpoint;
}

Baseline PartitionTable::baseline(std::int64_t created_before, const WindowBuffer& buffer) const {
  Baseline out;
  const auto add = [&](const std::string& name, std::int64_t created_at, std::uint64_t offset) {
    if (created_at == 0 || created_at >= created_before) return;
    std::uint64_t& first = out.try_emplace(name, offset).first->second;
    first = std::min(first, offset);
  };

  const ByPid<Append> first_buffered = buffer.first_appends();
  for (const Partition& partition : rows_) {
    const auto buffered = first_buffered.find(partition.pid);
    add(partition.name, partition.created_at,
        buffered != first_buffered.end() ? buffered->second.offset : partition.position);
  }
  for (const Gap& gap : gaps_) add(gap.range.partition, gap.range.ts_min, gap.range.from);
  for (const LostRange& range : lost_) add(range.partition, range.ts_min, range.from);
  return out;
}

// --- Rows ---

void PartitionTable::prune(std::int64_t t_end) {
  const bool large = rows_.size() > rows_max_;
  std::vector<Partition> kept;
  std::vector<std::pair<Uuid, std::uint64_t>> idle;
  for (Partition& partition : rows_) {
    const bool all_committed = !partition.has_unread() && partition.last_write_at < t_end;
    if (!all_committed || !(large || partition.deleted)) {
      kept.push_back(std::move(partition));
    } else if (partition.deleted) {
      log_.erase(position_key(partition.name, partition.id));
    } else {
      idle.emplace_back(position_key(partition.name, partition.id), partition.position);
    }
  }

  // In a loop of their own, the cache misses of these overlap.
  for (const auto& [key, position] : idle) log_.put(key, position, Use::idle);

  rows_ = std::move(kept);
  row_of_ = ByPid<std::uint32_t>(rows_.size());
  for (std::uint32_t index = 0; index < rows_.size(); ++index) row_of_.emplace(rows_[index].pid, index);
  if (awaited_.empty()) awaited_ = {};
}

}  // namespace queen::sink::detail
