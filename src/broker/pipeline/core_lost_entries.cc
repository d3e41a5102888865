// The methods of Core that recover when the log could not write an entry, for lack of space or descriptors.
#include "broker/pipeline/core.h"

namespace queen::broker {

// Handles entries that the log could not write. All earlier entries have been applied by now, so the planner
// restarts from the store.
void Core::discard_lost_entries() {
  std::vector<InFlight> lost;
  Errc why = Errc::full;
  {
    std::lock_guard lock(mutex_);
    if (!cause_.empty()) return;
    why = lost_cause_;
    while (!in_flight_.empty() && in_flight_.back().index.value >= lost_from_->value) {
      lost.push_back(std::move(in_flight_.back()));
      in_flight_.pop_back();
    }
    lost_from_.reset();
    planner_.reset();
    replicator_->accept_loss();
  }
  const bool has_space = why == Errc::busy || watermark_.volume_full();
  if (watermark_.closed()) reject_growing_commands();
  // `lost` is newest first, and each entry is requeued at the front, which preserves the order.
  for (auto& entry : lost) {
    if (!has_space)
      for (auto& waiter : entry.waiters) {
        waiter.command.reset();
        waiter.keep.reset();
      }
    retry_or_fail(std::move(entry.waiters));
  }
}

RequestError Core::write_loss_error() const {
  std::lock_guard lock(mutex_);
  if (lost_cause_ == Errc::busy) return {"retry", "this node is stopping and ran out of file descriptors"};
  return {"storage_full", watermark_.error_text("the log volume is full")};
}

// Handles commands whose entry will never be written. Those that do not grow the data are retried once, in
// the space of the disk reserve; the others fail.
void Core::retry_or_fail(std::vector<Waiter> lost) {
  std::vector<Waiter> rejected;
  std::vector<Pending> retried;
  for (auto& waiter : lost) {
    if (waiter.keep) waiter.command = std::move(*waiter.keep);
    if (waiter.command) {
      retried.push_back({std::move(*waiter.command), std::move(waiter.done), std::move(waiter.keep), true});
    } else {
      rejected.push_back(std::move(waiter));
    }
  }
  {
    std::lock_guard lock(mutex_);
    queue_.requeue(std::move(retried));
  }
  fail(std::move(rejected), write_loss_error());
}

// Commands that were queued before the watermark closed must not consume the reserve.
void Core::reject_growing_commands() {
  std::vector<Pending> rejected;
  {
    std::lock_guard lock(mutex_);
    rejected = queue_.take_growing();
  }
  for (auto& pending : rejected)
    pending.done(
        tl::unexpected(RequestError{"storage_full", watermark_.error_text("the log volume is full")}));
}

}  // namespace queen::broker
