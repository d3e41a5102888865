// The rules of MixedModel for compacted topics.
#include <algorithm>

#include "sim/mixed/model.h"

namespace queen::sim {

void MixedModel::check_base(const Change& change) {
  const PartitionState &old = change.old, &now = change.now;
  const PartitionName& where = change.where;
  Trace& trace = harness_->trace;
  if (old.base && old.base->pass.pid.value != 0 && !(now.base && now.base->names(old.base->pass.pid)) &&
      now.start == old.start)
    count(MixedEvent::pass_abandoned);
  if (!old.survivors.empty() && now.erasure &&
      std::cmp_greater(now.erasure->end_offset, *old.survivors.begin()))
    count(MixedEvent::base_erased);
  if (restored_ && state_.index == 0 && !now.survivors.empty()) count(MixedEvent::base_restored);
  if (!now.base || (now.base == old.base && now.start == old.start)) return;
  partitions_.at(where).had_base = true;
  trace.note("model", "{} has {} survivors in [{}, {})", where.partition, now.survivors.size(),
             now.base->start, now.start);
  if (now.base->start < old.fetch_start() || now.start >= now.end)
    trace.violate("a base is between the start and the last record", "{}", where.partition);
  for (const std::int64_t offset : now.survivors)
    if (offset < old.start && !old.has(offset))
      trace.violate("a removed record stays removed", "{} offset {}", where.partition, offset);
  for (std::int64_t offset = std::max(old.start, now.base->start); offset < now.start; ++offset)
    check_moved(change, offset);
  if (now.start > old.start && change.queue.mirrored) count(MixedEvent::base_of_mirror);

  std::map<std::string, std::int64_t> kept;  // by key: a record that is left
  for (const auto& [offset, message] : messages(where)) {
    const Record& record = records_[message.record];
    if (!record.key || offset >= now.end) continue;
    if (now.has(offset))
      kept[*record.key] = offset;
    else if (kept.contains(*record.key))
      trace.violate("an older record never outlives a newer one of its key", "{} has offset {}, but not {}",
                    where.partition, kept.at(*record.key), offset);
  }
}

// The message has left the log in a pass, so sinks and groups that take leases can no longer read it.
void MixedModel::check_moved(const Change& change, std::int64_t offset) {
  const auto found = messages(change.where).find(offset);
  if (found == messages(change.where).end()) return;
  if (change.old_queue.mirrored && found->second.ts_us >= change.queue.pointer.t_end)
    harness_->trace.violate("compaction waits for the sink", "{} offset {}", change.where.partition, offset);
  for (const auto& [name, debt] : change.old.groups) {
    const auto of_group = [&](const Request& request) { return request.group == name; };
    const bool takes_leases = debt.has_cursor && !change.old_queue.group(name).commits_offsets;
    const bool is_behind = std::max(debt.committed, change.now.debt_of(name).committed) < offset;
    const bool may_have_moved = is_open(Request::Kind::move, change.where, of_group) ||
                                is_open(Request::Kind::delete_group, change.where, of_group);
    if (takes_leases && is_behind && !may_have_moved)
      harness_->trace.violate("compaction waits for groups that take leases", "{} has not read {} offset {}",
                              name, change.where.partition, offset);
  }
}

// Returns whether a pass may have removed the message, or hidden it for an erasure.
bool MixedModel::was_cleaned(const Change& change, std::int64_t offset) {
  const PartitionState &old = change.old, &now = change.now;
  const PartitionName& where = change.where;
  const Messages& all = messages(where);
  // A restored node, or one that catches up, shows many passes at once, and perhaps not all of their records.
  const bool has_unknown =
      std::distance(all.lower_bound(offset), all.lower_bound(now.end)) < now.end - offset;
  if (!now.base && !old.base) return false;
  if (now.base && offset < now.base->start && !now.survivors.empty()) count(MixedEvent::base_removed_in_part);
  if (!all.contains(offset)) return now.base.has_value();
  const Message& message = all.at(offset);
  const Record& record = records_[message.record];
  if (now.base && message.ts_us < now.base->erased_before) return is_open(Request::Kind::erase, where);

  // A survivor takes at most this much more in a block than it counts in the log.
  constexpr std::int64_t kSurvivorBytes = 160;
  std::int64_t later = 0, later_bytes = 0, superseded_us = INT64_MAX;
  for (auto next = all.upper_bound(offset); next != all.lower_bound(now.end); ++next) {
    if (record.key && records_[next->second.record].key == record.key)
      superseded_us = std::min(superseded_us, next->second.ts_us);
    if (next->first < old.start && !old.has(next->first)) continue;
    ++later;
    later_bytes += next->second.frame_bytes + kSurvivorBytes;
  }
  for (const RetentionRules& rules : change.rules) {
    if (rules.compacts && record.key && (has_unknown || superseded_us <= change.time_us - rules.lag_us) &&
        offset >= now.fetch_start()) {
      count(MixedEvent::superseded);
      return true;
    }
    if (rules.compacts && record.tombstone && message.ts_us + rules.tombstone_us <= change.time_us &&
        offset >= now.fetch_start() && (old.survivors.contains(offset) || state_.index + 1 < change.index)) {
      count(MixedEvent::tombstone_dropped);
      return true;
    }
    const bool limited = (rules.messages > 0 && (has_unknown || later >= rules.messages)) ||
                         (rules.bytes > 0 && (has_unknown || later_bytes >= rules.bytes));
    if (limited && offset < now.fetch_start() && (offset < old.start || now.base)) return true;
  }
  return false;
}

void MixedModel::skipped(const PartitionName& where, std::int64_t from, std::int64_t end,
                         std::int64_t began_us) {
  if (spans_deletion(where, began_us)) return;
  for (std::int64_t offset = from; offset < end; ++offset)
    if (state_.at(where).has(offset) || !partitions_.at(where).had_base)
      harness_->trace.violate("a fetch skips only what compaction has removed", "{} offset {}",
                              where.partition, offset);
}

bool MixedModel::awaits_compaction(const PartitionName& where) const {
  if (!state_.queues.at(where.queue).retention.compacts) return false;
  std::set<std::string> keys;
  return std::ranges::any_of(messages(where), [&](const auto& one) {
    const Record& record = records_[one.second.record];
    return record.key && state_.at(where).has(one.first) && !keys.insert(*record.key).second;
  });
}

}  // namespace queen::sim
