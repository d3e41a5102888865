#include "sim/models/lifecycle_model.h"

#include <algorithm>

#include "sim/runtime/registry.h"

namespace queen::sim {

std::string LifecycleModel::next_id(const std::string& partition, bool avro) {
  const std::string id = fmt::format("{}-message-{:04}{}", partition, offsets_.size(), avro ? kAvroMark : "");
  return offsets_.try_emplace(id).first->first;
}

void LifecycleModel::learn(const RowId& row, const Record& record) {
  const auto& [partition, offset] = row;
  const auto sent = offsets_.find(record.id);
  Record& known = records_.try_emplace(row, record).first->second;
  if (sent == offsets_.end() || !record.id.starts_with(partition) ||
      sent->second.value_or(offset) != offset || known.id != record.id)
    return trace_.violate("a message has one offset", "{} is at {} offset {}", record.id, partition, offset);
  sent->second = offset;
  known.ts_min = std::max(known.ts_min, record.ts_min);
  known.ts_max = std::min(known.ts_max, record.ts_max);
  if (known.ts_min > known.ts_max) trace_.violate("a message has one timestamp", "{}", record.id);
}

void LifecycleModel::stored(const RowId& row, const std::string& id, std::int64_t before_us,
                            std::int64_t after_us) {
  trace_.note("client", "pushed {} at {}", id, row.second);
  learn(row, {id, before_us, after_us});
}

void LifecycleModel::seen(const std::string& partition, const LogRecord& record) {
  learn({partition, record.offset}, {record.transaction_id, record.ts_us, record.ts_us});
  if (record.payload != payload_of(record.transaction_id))
    trace_.violate("payloads are unchanged", "{}", record.transaction_id);
}

void LifecycleModel::skipped(const RowId& row, std::uint64_t from) {
  for (; from < row.second; ++from) skips_.push_back({{row.first, from}, scheduler_.now_us()});
}

std::uint64_t LifecycleModel::end_of(const std::string& partition) const {
  auto last = records_.upper_bound({partition, UINT64_MAX});
  return last != records_.begin() && (--last)->first.first == partition ? last->first.second + 1 : 0;
}

void LifecycleModel::erased(const std::string& partition, std::uint64_t end_offset, std::int64_t before_us) {
  const auto erasure = erasures_.find(partition);
  if (erasure == erasures_.end()) return trace_.violate("only a request erases", "{}", partition);
  if (before_us <= erasure->second.before_us) return;
  trace_.note("client", "{} is erased below offset {} and time {}", partition, end_offset, before_us);
  erasure->second.end_offset = end_offset;
  erasure->second.before_us = before_us;
}

std::uint64_t LifecycleModel::erased_end(const std::string& partition) const {
  return erasures_.contains(partition) ? erasures_.at(partition).end_offset : 0;
}

std::map<std::string, std::uint64_t> LifecycleModel::erased_ends() const {
  std::map<std::string, std::uint64_t> ends;
  for (const auto& [partition, erasure] : erasures_) ends[partition] = erasure.end_offset;
  return ends;
}

std::vector<std::string> LifecycleModel::ids_before(const RowId& end) const {
  std::vector<std::string> ids;
  for (auto at = records_.lower_bound({end.first, 0}); at != records_.lower_bound(end); ++at)
    ids.push_back(at->second.id);
  return ids;
}

bool LifecycleModel::excused(const RowId& row, std::int64_t at_us, std::int64_t expired_before) const {
  if (row.second < erased_end(row.first) && erasures_.at(row.first).requested_at_us <= at_us) return true;
  return records_.contains(row) && records_.at(row).ts_max < expired_before;
}

void LifecycleModel::committed(Snapshot snapshot) {
  trace_.note("table", "snapshot {} {}: {} rows from {} to {}", snapshot.k, snapshot.operation,
              snapshot.rows.size(), snapshot.expired_before, snapshot.t_end);
  expired_before_ = snapshot.expired_before;
  snapshot.seen_at_us = scheduler_.now_us();
  snapshots_.push_back(std::move(snapshot));
}

void LifecycleModel::check_rows(const Snapshot& snapshot) {
  constexpr const char* kRule = "a snapshot has the pushed records, less the expired and erased ones";
  for (const auto& [row, record] : records_) {
    const bool due = record.ts_max < snapshot.t_end, present = snapshot.rows.contains(row);
    if (present ? !due : due && !excused(row, snapshot.seen_at_us, snapshot.expired_before))
      trace_.violate(kRule, "{} {} {}", snapshot.k, present ? "has" : "lacks", record.id);
  }
}

// Incremental readers rely on the operation, and no removed row may return, not even in a rebuilt table.
void LifecycleModel::check_change(const Snapshot& parent, const Snapshot& snapshot) {
  constexpr const char* kRule = "a snapshot does only what its operation says";
  for (const RowId& row : snapshot.rows)
    if (!parent.rows.contains(row) && records_.at(row).ts_max < parent.t_end)
      trace_.violate(kRule, "{} adds {} to an earlier window", snapshot.k, records_.at(row).id);
  if (snapshot.operation.empty() || snapshot.k != parent.k + 1) return;
  if (snapshot.operation != "append" && snapshot.t_end != parent.t_end)
    trace_.violate(kRule, "{} also appends", snapshot.k);
  for (const RowId& row : parent.rows) {
    const bool removable =
        (snapshot.operation == "delete" && excused(row, INT64_MIN, snapshot.expired_before)) ||
        (snapshot.operation == "overwrite" && excused(row, snapshot.seen_at_us, 0));
    if (!removable && !snapshot.rows.contains(row))
      trace_.violate(kRule, "{} is {} and removes {}", snapshot.k, snapshot.operation, records_.at(row).id);
  }
}

void LifecycleModel::check() {
  for (std::size_t i = 0; i < snapshots_.size(); ++i) {
    check_rows(snapshots_[i]);
    if (i > 0) check_change(snapshots_[i - 1], snapshots_[i]);
  }
  for (const auto& [row, record] : records_) {
    const auto& [partition, offset] = row;
    const std::int64_t before_us = erasures_.contains(partition) ? erasures_.at(partition).before_us : 0;
    if (offset < erased_end(partition) ? record.ts_min >= before_us : record.ts_max < before_us)
      trace_.violate("an erasure covers the messages before its time", "{}", record.id);
    // This finds a lost push whose response was lost too.
    if (offset > erased_end(partition) && !records_.contains({partition, offset - 1}))
      trace_.violate("offsets have no gaps", "no snapshot had the record before {}", record.id);
  }
  for (const Skip& skip : skips_) {
    // A commit is seen some time after it has happened, but before the one after it.
    const auto next = std::ranges::upper_bound(snapshots_, skip.at_us, {}, &Snapshot::seen_at_us);
    if (!excused(skip.row, skip.at_us, next != snapshots_.end() ? next->expired_before : expired_before_))
      trace_.violate("a reader skips only expired and erased messages", "{} offset {} at {} us",
                     skip.row.first, skip.row.second, skip.at_us);
  }
}

}  // namespace queen::sim
