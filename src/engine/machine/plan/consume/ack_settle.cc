// Computes the cursor and dead letters that result from an ack. These functions write nothing.
#include <algorithm>

#include "machine/model/retry_policy.h"
#include "machine/plan/consume/ack.h"
#include "machine/plan/consume/pop.h"

namespace queen::machine::detail {
namespace {

bool is_nack(const ResolvedAck& resolved) {
  return resolved.status != AckStatus::completed;
}

// Returns the offset of the message that the cursor's lease has delivered after the one at `offset`.
std::int64_t next_delivered(const store::CursorRow& row, std::int64_t offset) {
  return row.matches && offset < row.batch_end ? row.matches->next(offset + 1) : offset + 1;
}

void assert_unsettled(const AckTarget& target, const PerItem<ResolvedAck>& resolved) {
  std::int64_t previous = target.cursor.committed;
  for (const ResolvedAck& message : resolved) {
    INVARIANT(message.offset > previous, "offset {} is settled after {}", message.offset, previous);
    previous = message.offset;
  }
}

// Ends the lease. A fully committed batch is recorded so that a retry of this ack succeeds.
void release(Settlement& out, std::int64_t first) {
  store::CursorRow& row = out.cursor;
  if (row.committed >= *row.batch_end)
    row.released = store::ReleasedLease{*row.worker, row.batch_start.value_or(first), *row.batch_end};
  clear_lease(row);
  out.released = true;
}

// Returns whether the leased batch has used up the queue's retryLimit. A Kafka share group has a delivery
// limit of its own, with a higher default, so for such a group retryLimit applies only if it differs from its
// default.
bool has_no_retries_left(const AckTarget& target) {
  if (target.command.delivery_limited && target.options().retry_limit == store::QueueRow().retry_limit)
    return false;
  return retries_left(target.options(), target.cursor) == 0;
}

// For a message that has had its last attempt: returns whether it blocks its partition until an operator
// frees it.
bool holds_partition(const AckTarget& target, const AckItem& item) {
  return holds_exhausted(target.options()) && (item.status == AckStatus::failed || item.exhausted);
}

// For a message that has had its last attempt: returns whether it becomes a dead letter, or else is dropped.
bool keeps_dead_letter(const AckTarget& target, const AckItem& item) {
  return item.status == AckStatus::dlq || target.command.delivery_limited ||
         keeps_dead_letters(target.options());
}

struct BatchSettler {
  const AckTarget& target;
  const PerItem<ResolvedAck>& resolved;
  bool retries_exhausted = false;  // the batch had used up its retryLimit before this ack
  // The message, if any, that has failed its last attempt and now blocks the partition.
  const ResolvedAck* held = nullptr;

  void add_dead_letter(Settlement& out, const ResolvedAck& message) const {
    if (keeps_dead_letter(target, *message.item))
      out.dead_lettered.push_back(&message);
    else
      ++out.dropped;
  }

  // Goes through the acked messages from `resolved[head]` on, completing, dead-lettering or dropping each,
  // until one must be delivered again or blocks the partition. Returns the new committed offset.
  std::int64_t settle_from(Settlement& out, std::size_t head) {
    std::int64_t last_completed = -1;
    for (const ResolvedAck& message : resolved)
      if (message.status == AckStatus::completed) last_completed = message.offset;

    std::int64_t settled = resolved[head].offset - 1;
    for (std::size_t i = head; i < resolved.size(); ++i) {
      const ResolvedAck& message = resolved[i];
      // This ack leaves out some messages before this one. They count as completed only if the ack reports
      // this message or a later one as `completed`; otherwise the committed offset stops before them.
      if (message.offset > next_delivered(target.cursor, settled) && last_completed < message.offset)
        return settled;
      settled = message.offset - 1;
      if (message.status == AckStatus::retry) return settled;
      if (message.status == AckStatus::failed && !retries_exhausted) return settled;
      if (holds_partition(target, *message.item)) {
        held = &message;
        return settled;
      }
      if (is_nack(message)) add_dead_letter(out, message);
      settled = message.offset;
    }
    return settled;
  }
};

// Records a failure after which the message is delivered again, and starts its retry delay.
void prepare_redelivery(const AckTarget& target, const ResolvedAck& message, store::CursorRow& cursor,
                        std::int64_t now_us) {
  if (message.status == AckStatus::failed) {
    const std::int64_t delay_us =
        retry_delay_us(target.options(), cursor.batch_retry_count, target.pid, now_us);
    if (delay_us > 0) cursor.retry_at = now_us + delay_us;
    ++cursor.batch_retry_count;
  }
  if (const auto& error = message.item->error; error || message.status == AckStatus::failed)
    cursor.failure = reported_failure(message.offset, error.value_or(""), now_us);
}

}  // namespace

bool makes_dead_letter(const AckTarget& target, const AckItem& item) {
  const bool last_attempt =
      item.status == AckStatus::dlq || (item.status == AckStatus::failed && has_no_retries_left(target));
  return last_attempt && !holds_partition(target, item) && keeps_dead_letter(target, item);
}

void advance_cursor(store::CursorRow& row, std::int64_t to) {
  if (to <= row.committed) return;
  to = next_delivered(row, to) - 1;
  row.total_consumed += static_cast<std::uint64_t>(to - row.committed);
  row.committed = to;
  if (row.attempt_offset) row.attempt_offset = to + 1;
  if (row.failure && row.failure->offset <= to) row.failure.reset();
}

void hold_at(store::CursorRow& row, std::int64_t offset, std::string_view error, std::int64_t now_us) {
  advance_cursor(row, offset - 1);
  row.failure = reported_failure(offset, error, now_us);
  row.retry_at = store::CursorRow::kHeld;
}

void reset_retry_state(store::CursorRow& row) {
  row.batch_retry_count = 0;
  row.retry_at.reset();
  row.attempt_offset.reset();
  row.attempt_count = 0;
  row.failure.reset();
}

Settlement settle_leased(const AckTarget& target, const PerItem<ResolvedAck>& resolved, std::int64_t now_us) {
  assert_unsettled(target, resolved);
  INVARIANT(target.cursor.worker && target.cursor.batch_end, "partition {} has no lease", target.pid.value);
  INVARIANT(resolved.back().offset <= *target.cursor.batch_end,
            "offset {} is past the lease, which ends at {}", resolved.back().offset,
            *target.cursor.batch_end);

  Settlement out{.cursor = target.cursor, .dead_lettered = {}, .changed = true};
  const std::int64_t first = target.cursor.committed + 1;
  BatchSettler settler{target, resolved, has_no_retries_left(target)};
  for (const ResolvedAck& message : resolved) out.failed += message.status == AckStatus::failed ? 1 : 0;

  // The messages before the first nack are completed.
  const auto head = std::find_if(resolved.begin(), resolved.end(), is_nack);
  if (head != resolved.begin()) advance_cursor(out.cursor, std::prev(head)->offset);
  if (head == resolved.end()) {
    if (out.cursor.committed < *out.cursor.batch_end) {  // a partial ack keeps the lease
      out.cursor.batch_start = out.cursor.batch_start.value_or(first);
      return out;
    }
    release(out, first);
    reset_retry_state(out.cursor);
    return out;
  }

  const bool redeliver =
      head->status == AckStatus::retry || (head->status == AckStatus::failed && !settler.retries_exhausted);
  if (redeliver) {
    prepare_redelivery(target, *head, out.cursor, now_us);
    release(out, first);
    return out;
  }

  // The first nacked message is not delivered again: it is dead-lettered or dropped, or it blocks the
  // partition.
  advance_cursor(out.cursor, settler.settle_from(out, static_cast<std::size_t>(head - resolved.begin())));
  release(out, first);
  if (const ResolvedAck* held = settler.held)
    hold_at(out.cursor, held->offset, held->item->error.value_or(""), now_us);
  else
    reset_retry_state(out.cursor);
  return out;
}

// Computes the new cursor for an ack that has no unexpired lease. The committed offset advances over the
// messages reported as `completed`. The first nack and everything after it are ignored.
Settlement settle_unleased(const AckTarget& target, const PerItem<ResolvedAck>& resolved) {
  assert_unsettled(target, resolved);
  Settlement out{.cursor = target.cursor, .dead_lettered = {}};
  const auto head = std::find_if(resolved.begin(), resolved.end(), is_nack);
  if (head == resolved.begin()) return out;

  out.changed = true;
  advance_cursor(out.cursor, std::prev(head)->offset);
  const bool whole = !out.cursor.batch_end || out.cursor.committed >= *out.cursor.batch_end;
  clear_lease(out.cursor);  // if the cursor still has a lease, it has expired
  if (whole) reset_retry_state(out.cursor);
  return out;
}

}  // namespace queen::machine::detail
