#include "broker/jobs/retention_schedule.h"

#include <algorithm>

#include "machine/model/retention_policy.h"
#include "query/store_scan.h"

namespace queen::broker {
namespace {

std::uint32_t schedule_seconds(std::int64_t time_us) {
  return static_cast<std::uint32_t>(std::clamp<std::int64_t>(time_us / kSecondUs, 1, UINT32_MAX));
}

}  // namespace

void LimitBreaches::before_apply(const machine::Entry& entry) {
  for (const machine::Effect& effect : entry.effects) {
    const auto* upsert = std::get_if<machine::QueueUpsert>(&effect);
    if (upsert == nullptr || !machine::RetentionLimits(upsert->row).any()) continue;
    const store::Queue* queue = store_.find_queue(upsert->tenant, upsert->queue);
    if (queue != nullptr &&
        (!queue->row || machine::RetentionLimits(*queue->row) != machine::RetentionLimits(upsert->row)))
      applying_.push_back(queue->id);
  }
}

void LimitBreaches::after_apply(const machine::Applied& applied, bool leading) {
  if (leading && (!applying_.empty() || !applied.over_limit.empty())) {
    const MutexLock lock(mutex_);
    applied_.queues.insert(applying_.begin(), applying_.end());
    for (const Pid pid : applied.over_limit) applied_.pids[pid.value / 64].set(pid.value % 64);
  }
  applying_.clear();
}

LimitBreaches::Taken LimitBreaches::take() {
  const MutexLock lock(mutex_);
  return std::exchange(applied_, {});
}

void RetentionSchedule::begin_round(std::int64_t now_us, LimitBreaches::Taken breaches) {
  next_ = {};
  if (now_us < latest_us_ - kSecondUs) {
    blocks_.clear();
    unseen_ = {};
    latest_us_ = 0;
  }

  const auto make_due = [this](Pid pid, const auto&...) {
    if (pid < unseen_) set(pid, 0);
    return pid < unseen_;
  };
  for (const auto& [block, bits] : breaches.pids)
    for (std::size_t i = 0; i < bits.size(); ++i)
      if (bits[i]) make_due(Pid{block * bits.size() + i});
  for (const store::QueueId queue : take_changed_queues()) breaches.queues.insert(queue);
  for (const store::QueueId queue : breaches.queues) query::PartitionScan(store_, queue).run(make_due);
}

std::vector<store::QueueId> RetentionSchedule::take_changed_queues() {
  std::vector<store::QueueId> changed;
  for (auto queue = queues_.begin(); queue != queues_.end();) {
    const auto view = store_.read();
    for (std::size_t i = 0; i < store_.bounds().scan_rows && queue != queues_.end(); ++i, ++queue)
      if (lifetimes_of(view, queue->first) != queue->second) changed.push_back(queue->first);
  }
  for (const store::QueueId queue : changed) queues_.erase(queue);
  return changed;
}

std::vector<Pid> RetentionSchedule::next_due(std::int64_t now_us, std::size_t count) {
  std::vector<Pid> due;
  const auto take = [&](Pid pid) {
    due.push_back(pid);
    next_ = Pid{pid.value + 1};
    return due.size() < count;
  };

  const std::uint32_t now = schedule_seconds(now_us);
  for (auto block = blocks_.lower_bound(next_.value / kBlockPids); block != blocks_.end(); ++block) {
    if (block->second.earliest > now) continue;
    std::uint32_t earliest = UINT32_MAX;
    for (std::size_t i = 0; i < kBlockPids; ++i) {
      const Pid pid{block->first * kBlockPids + i};
      const std::uint32_t at = block->second.due[i];
      if (at == 0) continue;
      earliest = std::min(earliest, at);
      if (at <= now && pid >= next_ && !take(pid)) return due;
    }
    block->second.earliest = earliest;
  }

  const auto take_new = [&](Pid pid, const store::Partition&) {
    set(pid, 0);
    unseen_ = Pid{pid.value + 1};
    return take(pid);
  };
  query::PartitionScan scan(store_);
  scan.start_at(unseen_);
  scan.run(take_new);
  return due;
}

void RetentionSchedule::postpone(const store::View& view, Pid pid, std::int64_t now_us,
                                 std::optional<std::int64_t> hashes_at) {
  if (pid >= unseen_) return;
  const auto partition = view.partition(pid);
  if (!partition) return erase(pid);

  auto queue = queues_.find(partition->queue);
  if (queue == queues_.end()) {
    const auto lifetimes = lifetimes_of(view, partition->queue);
    if (!lifetimes) return;
    queue = queues_.emplace(partition->queue, *lifetimes).first;
  }

  latest_us_ = std::max(latest_us_, now_us);
  set(pid, expiry_us(view, pid, *partition, queue->second, now_us, hashes_at));
}

// Returns the ages at which the queue's data expires, or nullopt if the queue is gone or has no stored
// options.
std::optional<RetentionSchedule::Lifetimes> RetentionSchedule::lifetimes_of(const store::View& view,
                                                                            store::QueueId id) const {
  const store::Queue* queue = view.queue(id);
  if (queue == nullptr || !queue->row) return std::nullopt;
  const machine::Cutoffs at_zero = machine::cutoffs_without_hold(*queue->row, 0, settings_.txn_window_min_us);
  Lifetimes out{std::nullopt, -at_zero.txns, -at_zero.rows, queue->row->read_beyond_retention};
  if (at_zero.furthest() != machine::Cutoffs::kNever) out.messages_us = -at_zero.furthest();
  return out;
}

// Returns the earliest time at which anything in the partition can expire. For an empty partition it assumes
// a push now; a push already in progress then expires late by at most the duration of its commit. What can
// expire only after its messages are removed (deduplication hashes, then the partition itself) is ignored
// until then, since every removal makes the scanner examine the partition again.
std::int64_t RetentionSchedule::expiry_us(const store::View& view, Pid pid, const store::Partition& partition,
                                          const Lifetimes& lifetimes, std::int64_t now_us,
                                          std::optional<std::int64_t> hashes_at) const {
  const auto first_row = view.next_append(pid, partition.rows_start);
  const std::int64_t rows_at = first_row ? first_row->created_at : now_us;
  if (partition.txns_start >= partition.rows_start) hashes_at = rows_at;

  std::int64_t due_us = now_us + kWaitUsMax;
  if (lifetimes.messages_us)
    due_us = std::min(due_us, partition.oldest_live_at.value_or(now_us) + *lifetimes.messages_us);
  if (settings_.rows_window) due_us = std::min(due_us, rows_at + lifetimes.rows_us);
  if (partition.txns_start < partition.log_start)
    due_us = std::min(due_us, hashes_at ? *hashes_at + lifetimes.hashes_us : 0);
  if (settings_.cleanup_us > 0 && partition.txns_start > partition.last_offset && !lifetimes.keeps_partitions)
    due_us = std::min(due_us, std::max(partition.created_at, partition.last_write_at) + settings_.cleanup_us);
  return due_us;
}

void RetentionSchedule::set(Pid pid, std::int64_t due_us) {
  Block& block = blocks_[pid.value / kBlockPids];
  block.due[pid.value % kBlockPids] = schedule_seconds(due_us);
  block.earliest = std::min(block.earliest, schedule_seconds(due_us));
}

void RetentionSchedule::erase(Pid pid) {
  Block& block = blocks_[pid.value / kBlockPids];
  block.due[pid.value % kBlockPids] = 0;
  if (block.due == Block{}.due) blocks_.erase(pid.value / kBlockPids);
}

}  // namespace queen::broker
