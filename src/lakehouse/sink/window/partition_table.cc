#include "sink/window/partition_table.h"

#include <algorithm>
#include <ranges>

#include "base/invariant.h"

namespace queen::sink::detail {
namespace {

// If a partition's last write precedes the time range to be copied by this margin, it has nothing to copy.
// Reading then starts at its end, without a search by timestamp.
constexpr std::int64_t kColdUs = 1'000'000;

std::uint64_t after(std::int64_t last_offset) {
  return static_cast<std::uint64_t>(last_offset + 1);
}

bool other_incarnation(const std::optional<Uuid>& known, const std::optional<Uuid>& named) {
  return known && named && *known != *named;
}

// Returns true if a fetch response shows that the partition was deleted, and possibly recreated, since it was
// listed.
bool was_deleted(const Partition& partition, const FetchedEntry& entry) {
  if (entry.error == kErrorUnknown) return true;
  if (!partition.id || (!entry.error.empty() && entry.error != kErrorOutOfRange)) return false;
  return entry.id ? other_incarnation(partition.id, entry.id) : entry.high_watermark == 0;
}

std::vector<TimedPartition> first_not_in_flight(const PartitionOrder& order, std::size_t count) {
  std::vector<TimedPartition> out;
  for (auto at = order.begin(); at != order.end() && out.size() < count; ++at)
    if (!at->second->in_flight) out.push_back(*at);
  return out;
}

}  // namespace

void PartitionTable::restore_positions(const Checkpoint& checkpoint) {
  for (const CheckpointPosition& position : checkpoint.positions)
    if (restored_.insert_or_assign(position.partition, position).second)
      restored_bytes_ += restored_bytes_of(position);
  log_.restore(checkpoint);
}

void PartitionTable::merge(const ChangedRow& row, const PageContext& page) {
  auto [at, is_new] = partitions_.try_emplace(row.name);
  Partition& partition = at->second;
  if (is_new) {
    if (!add_row(partition, row, page)) return void(partitions_.erase(at));
  } else if (other_incarnation(partition.id, row.id)) {
    begin_incarnation(partition, row, page);
  } else {
    if (!partition.id) partition.id = row.id;
    partition.last_write_at = std::max(partition.last_write_at, row.last_write_at);
    partition.last_offset = std::max(partition.last_offset, row.last_offset);
    partition.log_start = std::max(partition.log_start, row.log_start);
    // Skip the offsets that retention has removed, and record them as lost. If a read is in flight, wait for
    // its response, which may still hold them.
    if (!partition.in_flight) skip_trimmed(partition);
  }
  if (partition.caught_up()) partition.caught_up_at = std::max(partition.caught_up_at, page.safe_time);
  reorder(partition);
}

// Initialises the state of a partition that the broker has listed for the first time. Returns false if the
// partition is idle, in which case only its read offset is kept, to save memory.
bool PartitionTable::add_row(Partition& partition, const ChangedRow& row, const PageContext& page) {
  partition.name = row.name;
  partition.created_at = row.created_at;
  partition.last_write_at = row.last_write_at;
  partition.id = row.id;
  partition.last_offset = row.last_offset;
  partition.log_start = row.log_start;
  partition.first_seen_attempt = page.attempt;
  const Uuid key = position_key(row.name, row.id);
  const auto logged = log_.track(key);
  const bool was_idle = logged && logged->use == Use::idle;
  if (const auto named = take_restored(row); named || logged) {
    partition.next = named ? *named : logged->offset;
    partition.from_checkpoint = !was_idle;
    partition.replaying = !was_idle && !partition.caught_up();
    skip_trimmed(partition);
  } else {
    set_position(partition, row, page);
    partition.replaying = (page.inherited && !partition.caught_up()) || partition.position_pending;
    if (page.t_prev && row.last_write_at >= std::min(*page.t_prev, page.unreported_from)) check_trimmed(row);
  }
  const bool idle = row.last_write_at < page.t_prev && (was_idle || partitions_.size() > rows_max_);
  if (idle) {
    partition.next = std::max(partition.next, after(row.last_offset));
    log_.put(key, partition.next, Use::idle);
  }
  if (!was_idle) count_skipped(partition);
  return !idle;
}

// Chooses the offset at which to start reading a partition that has no saved offset. The first rule that
// applies wins.
void PartitionTable::set_position(Partition& partition, const ChangedRow& row, const PageContext& page) {
  if (page.from_log_start) {
    partition.next = row.log_start;
    return;
  }
  if (!page.t_prev) {
    partition.next = after(row.last_offset);
    return;
  }
  const bool cold = row.last_write_at < *page.t_prev - kColdUs;
  const bool empty = row.last_offset < static_cast<std::int64_t>(row.log_start);
  partition.next = cold ? after(row.last_offset) : row.log_start;
  partition.position_pending = !cold && !empty;
}

std::optional<std::uint64_t> PartitionTable::take_restored(const ChangedRow& row) {
  const auto found = restored_.find(row.name);
  if (found == restored_.end() || other_incarnation(found->second.id, row.id)) return std::nullopt;
  INVARIANT(restored_bytes_ >= restored_bytes_of(found->second),
            "the position of {} exceeds the {} restored bytes", row.name, restored_bytes_);
  restored_bytes_ -= restored_bytes_of(found->second);
  return restored_.extract(found).mapped().offset;
}

void PartitionTable::count_skipped(const Partition& partition) {
  if (partition.next > partition.log_start) skipped_ += partition.next - partition.log_start;
}

void PartitionTable::mark_unread_lost(Partition& partition) {
  if (static_cast<std::int64_t>(partition.next) <= partition.last_offset)
    record_loss(partition, partition.next, static_cast<std::uint64_t>(partition.last_offset));
  ++partition.generation;
  partition.position_pending = false;
  partition.replaying = false;
}

void PartitionTable::drop_unread(std::int64_t safe_time) {
  for (auto& [name, partition] : partitions_) {
    mark_unread_lost(partition);
    partition.next = partition.log_start = after(partition.last_offset);
    partition.caught_up_at = std::max(partition.caught_up_at, safe_time);
    reorder(partition);
  }
}

void PartitionTable::begin_incarnation(Partition& partition, const ChangedRow& row, const PageContext& page) {
  mark_unread_lost(partition);
  replaced_[partition.id->str()] = after(partition.last_offset);
  log_.erase(position_key(partition.name, partition.id));
  check_trimmed(row);
  partition.id = row.id;
  partition.removed = false;
  partition.created_at = row.created_at;
  partition.last_write_at = row.last_write_at;
  partition.next = row.log_start;
  partition.last_offset = row.last_offset;
  partition.log_start = row.log_start;
  partition.read_up_to = kNever;
  partition.caught_up_at = kNever;
  partition.first_seen_attempt = page.attempt;
  partition.parked = false;
  if (!partition.buffer.empty()) partition.incarnation_start = partition.buffer.back().ts + 1;
}

void PartitionTable::skip_trimmed(Partition& partition) {
  if (partition.position_pending || partition.next >= partition.log_start) return;
  record_loss(partition, partition.next, partition.log_start - 1);
  partition.next = partition.log_start;
  partition.read_up_to = kNever;
}

void PartitionTable::apply_fetch(Partition& partition, std::uint32_t generation, FetchedEntry entry,
                                 TimeRange wanted, std::int64_t issued_at) {
  INVARIANT(partition.in_flight, "a response for {}, which was not fetched", partition.name);
  partition.in_flight = false;
  if (entry.deferred || generation != partition.generation) return;
  INVARIANT(!partition.position_pending, "{} was fetched before its seek", partition.name);
  if (was_deleted(partition, entry)) {
    // Treat the deleted partition's unread offsets as lost. If it was recreated, the next listing of
    // partitions finds it, because all its records are newer than the last listing.
    partition.log_start = after(partition.last_offset);
    skip_trimmed(partition);
  } else if (entry.error == kErrorOutOfRange) {
    out_of_range(partition, entry);
  } else if (!entry.error.empty()) {
    partition.parked = true;
  } else {
    const bool progress = take_records(partition, std::move(entry.records), wanted);
    partition.last_offset =
        std::max(partition.last_offset, static_cast<std::int64_t>(entry.high_watermark) - 1);
    partition.log_start = std::max(partition.log_start, entry.log_start);
    const std::uint64_t before = partition.next;
    skip_trimmed(partition);
    if (!progress && partition.next == before && !partition.caught_up()) partition.parked = true;
  }
  // If nothing is left to read, the partition is complete up to the time at which the fetch was issued. Even
  // a fetch that reached the end may leave records, if a listing of partitions reported newer ones meanwhile.
  if (partition.caught_up()) partition.caught_up_at = std::max(partition.caught_up_at, issued_at);
  reorder(partition);
}

void PartitionTable::out_of_range(Partition& partition, const FetchedEntry& entry) {
  partition.log_start = std::max(partition.log_start, entry.log_start);
  if (entry.log_start > partition.next) {
    skip_trimmed(partition);
    partition.last_offset =
        std::max(partition.last_offset, static_cast<std::int64_t>(entry.high_watermark) - 1);
    return;
  }
  if (partition.next > entry.high_watermark) {
    // The partition now ends before the offset that was fetched, so it has been recreated, and the old one's
    // unread offsets are lost. A lagging replica cannot be the cause, because only offsets that this node has
    // listed are fetched.
    if (partition.last_offset >= static_cast<std::int64_t>(partition.next))
      record_loss(partition, partition.next, static_cast<std::uint64_t>(partition.last_offset));
    partition.next = entry.high_watermark;
    partition.last_offset = static_cast<std::int64_t>(entry.high_watermark) - 1;
    partition.read_up_to = kNever;
    return;
  }
  partition.parked = true;
}

bool PartitionTable::take_records(Partition& partition, RecordList records, TimeRange wanted) {
  const auto unread = [&](const RecordView& record) { return record.offset >= partition.next; };
  records = records.split_off(std::find_if(records.begin(), records.end(), unread));
  if (records.empty()) return false;
  for (const RecordView record : records) {
    // A gap in the offsets is a loss, unless the record after it is older than `wanted.from`: the gap then
    // lies in a time range that the sink has already finished.
    if (record.offset > partition.next && record.ts >= wanted.from)
      record_loss(partition, partition.next, record.offset - 1);
    partition.read_up_to = std::max(partition.read_up_to, record.ts);
    partition.next = record.offset;
    partition.last_write_at = std::max(partition.last_write_at, record.ts);
    if (record.ts >= wanted.from) partition.replaying = false;
    if (record.ts >= wanted.end) break;
    ++partition.next;
  }
  records.split_off(records.lower_bound(wanted.end));
  records = records.split_off(records.lower_bound(wanted.from));
  if (!records.empty()) unfilled_cap_ = std::min(unfilled_cap_, records.front().ts);
  weight_ += records.weight(partition.name);
  partition.buffer.append(std::move(records));
  return true;
}

void PartitionTable::record_loss(const Partition& partition, std::uint64_t from, std::uint64_t to) {
  LostRange range{partition.name, from, to, partition.created_at, partition.last_write_at};
  if (partition.replaying) {
    add_unverified({std::move(range), from, partition.from_checkpoint});
  } else {
    add_lost(std::move(range));
  }
}

void PartitionTable::add_lost(LostRange range) {
  if (!trim_erased_ || trim_erased_(range)) lost_.push_back(std::move(range));
}

void PartitionTable::add_unverified(RemovedRange removed) {
  if (trim_erased_ && !trim_erased_(removed.range)) return;
  removed.mirrored_from = std::max(removed.mirrored_from, removed.range.from);
  unverified_lost_.push_back(std::move(removed));
}

void PartitionTable::release(Partition& partition) {
  INVARIANT(partition.in_flight, "a failure for {}, which was not fetched", partition.name);
  partition.in_flight = false;
}

void PartitionTable::apply_seek(Partition& partition, std::uint32_t generation,
                                std::optional<std::uint64_t> offset, std::int64_t issued_at) {
  INVARIANT(partition.in_flight, "a position for {}, which was not sought", partition.name);
  partition.in_flight = false;
  if (generation != partition.generation) return;
  INVARIANT(partition.position_pending, "a seek moves {} from offset {}", partition.name, partition.next);
  partition.position_pending = false;
  partition.next = offset.value_or(partition.next);
  partition.replaying = !offset;
  skip_trimmed(partition);
  count_skipped(partition);
  partition.read_up_to = kNever;
  if (partition.caught_up()) partition.caught_up_at = std::max(partition.caught_up_at, issued_at);
  reorder(partition);
}

void PartitionTable::reorder(Partition& partition) {
  if (partition.buffer.empty()) {
    partition.by_first_record.remove();
  } else {
    partition.by_first_record.move_to(buffered_, {partition.buffer.front().ts, &partition});
  }
  if (partition.caught_up()) {
    partition.by_frontier.remove();
    open_.caught_up.insert(&partition);
    return;
  }
  open_.caught_up.erase(&partition);
  if (partition.position_pending) return partition.by_frontier.move_to(open_.seeking, {kNever, &partition});
  partition.by_frontier.move_to(partition.parked ? open_.parked : open_.reading,
                                {partition.read_up_to, &partition});
}

void PartitionTable::unpark_all() {
  for (Partition* partition : open_.caught_up) partition->parked = false;
  while (!open_.parked.empty()) {
    Partition& partition = *open_.parked.begin()->second;
    partition.parked = false;
    reorder(partition);
  }
}

std::optional<std::int64_t> PartitionTable::queue_frontier(const CompletePass& pass) {
  if (partitions_.empty()) return std::nullopt;
  std::int64_t smallest = reading_from().value_or(kForever);
  if (!open_.parked.empty()) smallest = std::min(smallest, open_.parked.begin()->first);
  // Stop examining the fully read partitions that can have no unread record before `safe_time`, the time of
  // the broker's last complete listing of changed partitions. That holds for any partition known before the
  // listing began, because the listing would have reported such a record.
  std::erase_if(open_.caught_up, [&](const Partition* partition) {
    return partition->first_seen_attempt < pass.attempt || partition->caught_up_at >= pass.safe_time;
  });
  for (const Partition* partition : open_.caught_up) smallest = std::min(smallest, partition->caught_up_at);
  // Fully read partitions that are no longer in `caught_up` count as read up to `safe_time`, the time of the
  // last complete listing of partitions. They may be further, but the sink cannot commit beyond that time
  // anyway.
  const std::size_t unread = open_.seeking.size() + open_.reading.size() + open_.parked.size();
  INVARIANT(unread + open_.caught_up.size() <= partitions_.size(),
            "{} unread and {} caught up of {} partitions", unread, open_.caught_up.size(),
            partitions_.size());
  return unread < partitions_.size() ? std::min(smallest, pass.safe_time) : smallest;
}

std::optional<std::int64_t> PartitionTable::reading_from() const {
  if (!open_.seeking.empty()) return kNever;
  return open_.reading.empty() ? std::nullopt : std::optional(open_.reading.begin()->first);
}

std::vector<TimedPartition> PartitionTable::seek_candidates(std::size_t count) const {
  return first_not_in_flight(open_.seeking, count);
}

std::vector<TimedPartition> PartitionTable::fetch_candidates(std::size_t count) const {
  return first_not_in_flight(open_.reading, count);
}

std::optional<std::int64_t> PartitionTable::min_timestamp() const {
  return buffered_.empty() ? std::nullopt : std::optional(buffered_.begin()->first);
}

std::optional<std::int64_t> PartitionTable::median_timestamp() const {
  return buffered_.empty() ? std::nullopt : std::optional(cut_at_weight(buffered_, (weight_ + 1) / 2).last);
}

bool PartitionTable::fills(std::uint64_t target, std::int64_t cap) const {
  if (weight_ < target || cap <= unfilled_cap_) return false;
  if (weighs_at_least(buffered_, target, cap)) return true;
  unfilled_cap_ = cap;
  return false;
}

WindowPlan PartitionTable::take_window(const WindowBounds& bounds) {
  WindowPlan plan;
  plan.bounds = bounds;
  while (!buffered_.empty() && buffered_.begin()->first < bounds.t_end) {
    Partition& partition = *buffered_.begin()->second;
    auto& buffer = partition.buffer;
    RecordList rest = buffer.split_off(buffer.lower_bound(bounds.t_end));
    plan.weight += buffer.weight(partition.name);
    plan.records += buffer.size();
    plan.partitions.push_back({partition.name, std::move(buffer)});
    buffer = std::move(rest);
    reorder(partition);
  }
  std::sort(plan.partitions.begin(), plan.partitions.end(),
            [](const auto& a, const auto& b) { return a.name < b.name; });
  INVARIANT(plan.weight <= weight_, "window {} weighs {}, and the buffer {}", bounds.k, plan.weight, weight_);
  weight_ -= plan.weight;
  INVARIANT(buffered_.empty() == (weight_ == 0), "{} buffered partitions weigh {}", buffered_.size(),
            weight_);
  for (RemovedRange& removed : take_unverified_lost()) {
    removed.range.from = removed.mirrored_from;
    if (removed.range.from <= removed.range.to) lost_.push_back(std::move(removed.range));
  }
  for (LostRange& range : std::exchange(lost_, {})) {
    const bool later = range.ts_min >= bounds.t_end || follows_buffered(range);
    (later ? lost_ : plan.lost).push_back(std::move(range));
  }
  return plan;
}

void PartitionTable::evict_from(std::int64_t from) {
  for (auto at = buffered_.begin(); at != buffered_.end();) {
    Partition* partition = (at++)->second;
    // Eviction moves the read offset back, which must not happen while a fetch from the current one is
    // pending.
    if (partition->in_flight) continue;
    RecordList& buffer = partition->buffer;
    RecordList later = buffer.split_off(buffer.lower_bound(std::max(from, partition->incarnation_start)));
    if (later.empty()) continue;
    const RecordView first = later.front();
    const bool in_log =
        first.offset >= partition->log_start && first.offset + later.size() == partition->next;
    if (!in_log) {
      buffer.append(std::move(later));
      continue;
    }
    partition->next = first.offset;
    partition->read_up_to = first.ts;
    const std::uint64_t evicted = later.weight(partition->name);
    INVARIANT(evicted <= weight_, "evicted records weigh {}, and the buffer {}", evicted, weight_);
    weight_ -= evicted;
    reorder(*partition);
  }
}

bool PartitionTable::buffers_removed_records() const {
  return std::ranges::any_of(std::views::values(buffered_), [](const Partition* partition) {
    const RecordView first = partition->buffer.front();
    return first.offset < partition->log_start || first.ts < partition->incarnation_start;
  });
}

void PartitionTable::keep_lost(std::vector<LostRange> lost) {
  lost_.insert(lost_.begin(), std::make_move_iterator(lost.begin()), std::make_move_iterator(lost.end()));
}

void PartitionTable::prune(std::int64_t t_end) {
  const bool large = partitions_.size() > rows_max_;
  for (auto at = partitions_.begin(); at != partitions_.end();) {
    Partition& partition = at->second;
    const bool done = partition.caught_up() && partition.buffer.empty() && !partition.in_flight;
    if (!done || partition.last_write_at >= t_end || !(large || partition.removed)) {
      ++at;
      continue;
    }
    const Uuid key = position_key(partition.name, partition.id);
    if (partition.removed) {
      log_.erase(key);
    } else {
      log_.put(key, partition.next, Use::idle);
    }
    open_.caught_up.erase(&partition);
    at = partitions_.erase(at);
  }
  if (!large) return;
  partitions_.rehash(0);
  open_.caught_up.rehash(0);
}

std::optional<Checkpoint> PartitionTable::idle_positions(std::uint64_t k, std::int64_t t_end) {
  if (log_.count(Use::idle) == 0) return std::nullopt;
  Checkpoint checkpoint{k, t_end, {}};
  log_.add_to(checkpoint, rows_max_);
  return checkpoint;
}

Checkpoint PartitionTable::positions(std::uint64_t k, std::int64_t t_end) {
  Checkpoint checkpoint{k, t_end, {}};
  for (const auto& [name, partition] : partitions_) {
    // Save nothing for a partition whose offset is still being searched for by timestamp. The next node to
    // run this sink searches again.
    if (partition.position_pending) continue;
    // Save no offset for a partition that was created after `t_end`, the end of the committed time range, and
    // whose first records have left the log. Only a later commit can report that loss, and a restart from the
    // saved offset would miss it.
    if (partition.created_at >= t_end && partition.log_start > 0) continue;
    const auto own = partition.buffer.lower_bound(partition.incarnation_start);
    const bool waiting = own != partition.buffer.end();
    const std::uint64_t offset = waiting ? (*own).offset : partition.next;
    if (partitions_.size() > rows_max_) {
      log_.put(position_key(name, partition.id), offset, Use::tracked);
    } else {
      checkpoint.positions.push_back({name, offset, partition.id});
    }
  }
  log_.add_to(checkpoint, rows_max_);
  std::sort(checkpoint.positions.begin(), checkpoint.positions.end(),
            [](const auto& a, const auto& b) { return a.partition < b.partition; });
  return checkpoint;
}

void PartitionTable::check_trimmed(const ChangedRow& row) {
  if (row.log_start == 0) return;
  add_unverified({{row.name, 0, row.log_start - 1, row.created_at, row.last_write_at}, row.log_start});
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
  const auto logged = log_.erase(position_key(row.name, row.id));
  if (tracked != partitions_.end() && tracked->second.id == row.id) {
    Partition& partition = tracked->second;
    partition.removed = true;
    partition.last_offset = row.last_offset;
    partition.last_write_at = row.last_write_at;
    mark_unread_lost(partition);
    partition.next = partition.log_start = range.to + 1;
    partition.caught_up_at = std::max(partition.caught_up_at, safe_time);
    reorder(partition);
  } else if (const auto replaced = replaced_.find(row.id->str()); replaced != replaced_.end()) {
    range.from = replaced->second;
    if (range.from <= range.to) add_lost(std::move(range));
  } else if (logged && logged->use == Use::idle) {
    range.from = logged->offset;
    if (range.from <= range.to) add_lost(std::move(range));
  } else if (row.last_write_at < t_prev) {
    skipped_ += range.count() - row.log_start;
  } else if (const bool named = restored != restored_.end() && restored->second.id == row.id;
             named || logged) {
    range.from = named ? restored->second.offset : logged->offset;
    if (range.from <= range.to) add_unverified({range, range.from, true});
  } else {
    // The sink has no read offset for this deleted partition, but its last write came after the time range
    // that is already committed, so at least its last record belongs in the lake. Note its offsets as
    // possibly lost; the lake is searched for them later.
    add_unverified({range, std::min(row.log_start, range.to)});
  }
}

void PartitionTable::keep_unverified_lost(const OffsetRanges& lost) {
  for (const OffsetRange& range : lost) add_unverified({range, range.from, true});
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
