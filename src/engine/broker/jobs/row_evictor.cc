#include "broker/jobs/row_evictor.h"

#include <algorithm>
#include <utility>

#include "broker/dedup/dedup_budget.h"
#include "machine/apply/apply.h"
#include "machine/model/retention_policy.h"
#include "machine/model/row_lookup.h"

namespace queen::broker {
namespace {

// Under memory pressure, the memory budget for the store's rows of appended batches is divided by this.
constexpr std::uint64_t kPressureDivisor = 8;
constexpr std::int64_t kMaintainEveryUs = 10 * kSecondUs;
constexpr std::int64_t kHeldRetryUs = 5 * kSecondUs;
constexpr std::int64_t kIndexRetryUs = kSecondUs;

}  // namespace

Task<void> RowEvictor::run(Job& job) {
  for (std::int64_t rest_us = 0;;) {
    co_await job.rest(std::exchange(rest_us, kIndexRetryUs));
    // Do not extend the deduplication index while the disk limit is reached. The remaining space is for acks
    // and deletions, and pushes, which need the index, are refused anyway.
    if (host_.storage_full()) continue;
    // The metadata that the last eviction had to leave in memory (`held_bytes_`) does not count towards the
    // memory budget, so only new pushes trigger another eviction. Under memory pressure pushes are refused,
    // so count it again after a while to force a retry.
    if (host_.memory_pressure() && context_.clock.mono_us() >= held_at_us_ + kHeldRetryUs) held_bytes_ = 0;

    advance_marks();
    const auto over_budget = update_index();
    if (!over_budget && over_budget.error().code != Errc::busy) {
      Logger(context_.log).warn("dedup_indexing_failed", {{"reason", over_budget.error().what}});
      job.fail(over_budget.error().what);
    }

    bool done = over_budget.has_value();
    if (done && *over_budget && host_.leading()) done = co_await evict(job);
    if (done) rest_us = context_.settings.dedup.check_us;
  }
}

// Advances `durable_us_`, the time up to which pushed messages may be added to the deduplication index. Only
// messages that a checkpoint includes are indexed, so that after a restart the index files are never ahead of
// the applied state.
void RowEvictor::advance_marks() {
  const bool below_half = counted_bytes() < budget() / 2;
  const auto view = context_.store.read();
  const Mark now{machine::applied_index(view), machine::safe_time_us(view) + 1};
  if (below_half || older_half_us_ == 0) older_half_us_ = now.time_us;
  if (host_.durable() < next_mark_.index) return;
  durable_us_ = host_.durable() < now.index ? next_mark_.time_us : now.time_us;
  next_mark_ = now;
}

// Extends and maintains the on-disk deduplication index as needed. Returns whether the store's rows of
// appended batches exceed their memory budget and can be evicted now.
Result<bool> RowEvictor::update_index() {
  const std::int64_t evicted_before = machine::evicted_before_us(context_.store.read());
  // Start to write the deduplication index when the in-memory rows with message ids reach seven eighths of
  // their budget. Followers can then read the ids from those rows before the leader evicts them, and need not
  // read the logs.
  const bool due = counted_bytes() > budget() - budget() / 8 && context_.settings.retention.rows_window;
  // If the in-memory metadata of pushed batches has dropped well below its budget, assume that the leader has
  // evicted its older half; a follower gets no other notice. Forget the time that bounded that half, so that
  // a new one is chosen for the next eviction.
  if (std::exchange(was_due_, due) && !due) older_half_us_ = 0;

  const std::int64_t needed_us = due ? std::max(evicted_before, older_half_us_) : evicted_before;
  if (index_.until_us() < needed_us && index_.until_us() < durable_us_) {
    if (Status status = index_.extend(durable_us_); !status) return status.error();
    maintain_at_us_ = 0;
  }

  if (index_.damaged() || context_.clock.mono_us() >= maintain_at_us_) {
    maintain_at_us_ = context_.clock.mono_us() + kMaintainEveryUs;
    if (Status status = index_.maintain(); !status) return status.error();
  }

  return due && counted_bytes() > budget() && index_.until_us() >= older_half_us_;
}

std::uint64_t RowEvictor::budget() const {
  const auto bytes = DedupBudget{context_.settings.dedup.bytes_max}.row_bytes(index_.stats().filter_bytes);
  return host_.memory_pressure() ? bytes / kPressureDivisor : bytes;
}

std::uint64_t RowEvictor::counted_bytes() {
  const std::uint64_t bytes = append_row_bytes(context_.store);
  held_bytes_ = std::min(held_bytes_, bytes);
  return bytes - held_bytes_;
}

// Evicts from memory the older half of the metadata of pushed batches, by submitting several commands.
// Returns false if one failed. Each command normally evicts little, to keep the latency of clients low. While
// eviction lags behind the pushes, the commands are larger and can take tens of megabytes each.
Task<bool> RowEvictor::evict(Job& job) {
  static_assert(kDefaultBounds.evicted_rows_behind <= machine::EvictRowsCommand::kRowsMax);
  const Bounds& bounds = context_.settings.bounds;

  bool held = false;
  for (machine::EvictRowsCommand step{older_half_us_, 0, 0};;) {
    const bool behind = !host_.memory_pressure() && counted_bytes() > budget() + budget() / 8;
    step.rows_max = behind ? bounds.evicted_rows_behind : bounds.evicted_rows;
    const auto result =
        co_await submit_for(job, host_.submit(internal_command(step, context_.clock, context_.random)));
    const auto* out = result ? std::get_if<machine::EvictRowsOutcome>(&result->body) : nullptr;
    if (out == nullptr || !host_.leading()) co_return false;
    held |= out->held;
    if (!out->resume_from) break;
    step = {step.before_us, 0, *out->resume_from};
  }

  const std::uint64_t bytes = append_row_bytes(context_.store);
  held_bytes_ = held ? bytes - std::min(bytes, budget() / 2) : 0;
  held_at_us_ = context_.clock.mono_us();
  older_half_us_ = 0;
  co_return true;
}

}  // namespace queen::broker
