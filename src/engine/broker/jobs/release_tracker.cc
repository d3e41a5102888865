#include "broker/jobs/release_tracker.h"

#include <utility>

#include "store/schema/tables.h"
#include "store/typed/lookups.h"

namespace queen::broker {

void ReleaseTracker::add_release(Releases& to, const Release& release) const {
  if (!to || (!to->empty() && to->back() == release)) return;
  if (to->size() == releases_max_) return to.reset();
  to->push_back(release);
}

void ReleaseTracker::before_apply(const machine::Entry& entry) {
  const auto add_deleted = [this](Pid pid) {
    add(pid, Release::kWholeLog);
    return true;
  };

  for (const machine::Effect& effect : entry.effects) {
    if (const auto* start = std::get_if<machine::PartitionStartSet>(&effect)) {
      if (start->txns_start > 0) add(start->pid, static_cast<std::uint64_t>(start->txns_start));
    } else if (const auto* base = std::get_if<machine::BaseSet>(&effect)) {
      const store::BaseRow old = store::kBases.get(store_, base->pid).value_or(store::BaseRow());
      for (const Pid chain : {old.blocks.pid, old.pass.pid})
        if (chain.value != 0 && !(base->row && base->row->names(chain))) add_deleted(base->pid);
    } else if (const auto* partition = std::get_if<machine::PartitionDelete>(&effect)) {
      add_deleted(partition->pid);
    } else if (const auto* garbage = std::get_if<machine::GarbageAdd>(&effect)) {
      for (const Pid pid : garbage->pids) add_deleted(pid);
    } else if (const auto* deleted = std::get_if<machine::QueueDelete>(&effect)) {
      if (const store::Queue* queue = store_.find_queue(deleted->tenant, deleted->queue))
        store::each_pid(store_, queue->id, Pid{}, add_deleted);
    } else if (const auto* remnant = std::get_if<machine::RemnantSet>(&effect)) {
      add_remnant(*remnant);
    } else if (std::holds_alternative<machine::TenantPurge>(effect)) {
      applying_.reset();
    }
  }
}

void ReleaseTracker::add(Pid pid, std::uint64_t end) {
  const auto partition = store_.partition(pid);
  if (!partition || partition->txns_start > partition->last_offset) return;
  if (end <= static_cast<std::uint64_t>(partition->txns_start)) return;
  const LogId log = layout_.of_partition(LogId{store_.queue(partition->queue)->hash}, pid);
  add_release(applying_, {log, end == Release::kWholeLog ? Pid{} : pid, end});
}

// A remnant that begins later, or ends, frees the records that nothing but it has kept.
void ReleaseTracker::add_remnant(const machine::RemnantSet& effect) {
  const store::RemnantKey& key = effect.key;
  const auto old = store::kRemnants.get(store_, key);
  if (effect.row && (!old || effect.row->first() == old->first())) return;

  const LogId log = layout_.of_partition(qlog::Layout::queue_id(key.tenant, key.queue), key.pid);
  const auto partition = store_.partition(key.pid);
  if (!partition) return add_release(applying_, {log, Pid{}, Release::kWholeLog});
  if (partition->txns_start > 0)
    add_release(applying_, {log, key.pid, static_cast<std::uint64_t>(partition->txns_start)});
}

void ReleaseTracker::after_apply() {
  if (applying_ && applying_->empty()) return;
  const Releases releases = std::exchange(applying_, Releases(std::in_place));
  const MutexLock lock(mutex_);
  if (!releases) return applied_.reset();
  for (const Release& release : *releases) add_release(applied_, release);
}

ReleaseTracker::Releases ReleaseTracker::take() {
  const MutexLock lock(mutex_);
  return std::exchange(applied_, Releases(std::in_place));
}

}  // namespace queen::broker
