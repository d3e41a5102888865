// Claims: decides whether one partition is ready for a pop, and leases a range of its messages.
//
// The problem. A group must get the messages of a partition in order, and each at least once, although its
// consumers pop concurrently and may fail at any time.
//
// The rule. The group has one cursor row in the partition, and that row holds at most one lease. A claim
// leases the messages that directly follow the committed offset, and only if no lease is live:
//
//   offset    7   8   9 | 10  11  12 | 13  14 | 15  16
//             settled   | leased     | due    | held back by delayedProcessing
//                     ^            ^
//             committed    batch_end
//
// try_claim() asks four questions, and leaves the partition at the first one that stops it:
//
//   1. Is the cursor blocked, by a pause, a live lease, a retry delay or the partition's rate limit?
//   2. Where does the group continue: at a redriven message, after its cursor, or where it subscribed?
//      A filtered group then goes on to its next match (machine/model/filter_scan.h).
//   3. Which messages are due, given the window buffer and the delay?
//   4. How many of them fit the batch size, the byte budget and the rate limits?
//
// Why it is safe. A claim never commits a message that it delivers. If the response is lost or the consumer
// fails, the lease expires, and the next claim starts at the same offset (machine/model/lease_expiry.h). Two
// pops cannot lease the same partition, because the planner runs them one after the other, and the second
// reads the cursor that the first has written.
//
// The planner does no I/O. If a claim needs append rows that were evicted from memory, the pop returns a cold
// read instead, and the broker submits it again with the result (machine/model/cold_read.h). One outcome
// never has both claims and cold reads, because a pop that is submitted again would lose its first claims.
#include <algorithm>

#include "machine/model/lease_expiry.h"
#include "machine/model/migrations.h"
#include "machine/model/retry_policy.h"
#include "machine/plan/consume/appends.h"
#include "machine/plan/consume/pop.h"
#include "machine/plan/consume/redriven.h"

namespace queen::machine::detail {
namespace {

std::int64_t lease_us(const PopCommand& pop, const store::QueueRow& queue) {
  const std::int64_t seconds = pop.lease_seconds > 0 ? pop.lease_seconds : queue.lease_time;
  return std::max<std::int64_t>(seconds, 1) * kSecondUs;
}

// A partition from which a pop is about to lease messages.
struct Candidate {
  Pid pid;
  store::Partition partition;
  std::optional<store::CursorRow> cursor;
  std::int64_t first = 0;  // first offset to deliver
  // Timestamp of the message at `first`, if it was read from disk.
  std::optional<std::int64_t> head_timestamp;
  const store::Matches* matches = nullptr;  // in a filtered group, which may only lease these

  // Returns the last of the first `count` messages to deliver up to the offset `to`.
  std::int64_t last_of(std::int64_t to, std::uint64_t count = UINT64_MAX) const {
    if (matches != nullptr) return matches->last_of(first, to, count);
    return std::cmp_less(to - first, count) ? to : first + static_cast<std::int64_t>(count) - 1;
  }
  std::uint64_t count_to(std::int64_t to) const {
    return matches != nullptr ? matches->count(first, to) : static_cast<std::uint64_t>(to - first + 1);
  }
  bool is_cold(std::int64_t offset) const {
    return offset < std::max(partition.rows_start, partition.log_start);
  }
  bool starts_cold() const { return is_cold(first); }
  bool starts_in_lake() const { return first < partition.log_start; }
};

// Returns the last offset whose delay (delayedProcessing) has elapsed, or candidate.first - 1 if there is
// none. Returns nullopt if timestamps must be read from disk, which happens only if the delay was raised
// after they were evicted from memory.
std::optional<std::int64_t> newest_due(PopContext& pop, Candidate& candidate) {
  const std::int64_t delay = std::int64_t{std::max(pop.target.options().delayed_processing, 0)} * kSecondUs;
  const std::int64_t held_from = pop.cycle.now - delay + 1;  // messages from this time on are delayed
  if (delay == 0 || candidate.partition.last_created_at < held_from) return candidate.partition.last_offset;

  const store::TimestampSearch found =
      store::search_timestamp(pop.cycle.view, candidate.pid, candidate.partition, candidate.first, held_from);
  if (!found.cold) return found.offset - 1;

  auto& remembered = pop.cycle.hints.cold_timestamp(candidate.pid, candidate.first);
  candidate.head_timestamp = remembered;
  if (remembered >= held_from) return candidate.first - 1;

  // If an earlier attempt of this pop has searched the disk for the first message that is still delayed,
  // reuse the result. It may be out of date, but the messages before that one are certainly deliverable.
  for (const ColdStart& known : pop.target.pop.cold.starts) {
    if (known.cold_read.kind != ColdRead::Kind::due || known.cold_read.pid != candidate.pid ||
        known.cold_read.from != candidate.first)
      continue;
    if (known.offset == candidate.first) candidate.head_timestamp = remembered = known.timestamp;
    return known.offset - 1;
  }

  pop.request_read({.kind = ColdRead::Kind::due,
                    .pid = candidate.pid,
                    .queue_id = pop.target.queue->hash,
                    .from = candidate.first,
                    .to = candidate.partition.rows_start - 1,
                    .since_us = held_from});
  return std::nullopt;
}

// Returns the time at which the delay (delayedProcessing) of the partition's next message ends.
std::int64_t due_at(const PopContext& pop, const Candidate& candidate) {
  const auto head = store::append_at(pop.cycle.view, candidate.pid, candidate.first);
  const std::int64_t timestamp = candidate.head_timestamp ? *candidate.head_timestamp
                                 : head                   ? head->created_at
                                                          : candidate.partition.last_created_at;
  return timestamp + std::int64_t{pop.target.options().delayed_processing} * kSecondUs;
}

// Returns which delivery attempt of the message at offset `first` comes next, counted from 1.
std::uint32_t next_attempt(const store::CursorRow& row, std::int64_t first) {
  return row.attempt_offset == first ? row.attempt_count + 1 : 1;
}

// Copies the hashes of a new lease's transaction ids into the cursor if the log may not have them, because
// acks identify messages by these ids. That is needed for conflated leases, redelivered dead letters and
// messages from the lake. See machine/model/leased_range.h.
void keep_hashes(const PopContext& pop, store::CursorRow& row, const Candidate& candidate) {
  row.delivered.clear();
  if (!row.lease_conflated && !row.on_redriven() && !candidate.starts_in_lake()) return;

  const LeasedRange range = delivered_range(row);
  const auto count = static_cast<std::size_t>(range.last - range.first + 1);
  row.delivered.reserve(count);
  if (row.on_redriven()) {
    each_redriven(pop.cycle.view, candidate.pid, pop.target.pop.group, range.first,
                  [&](std::int64_t, const store::RedrivenHead& message) {
                    row.delivered.push_back(xxh3_128(message.transaction_id));
                    return row.delivered.size() < count;
                  });
    return;
  }

  for_each_append(pop.cycle.view, pop.target.pop.cold, candidate.pid, range.first, range.last,
                  [&](const store::AppendView& append) {
                    if (append.hashes.empty()) return false;
                    const std::int64_t last = std::min(range.last, append.end);
                    for (std::int64_t offset = std::max(range.first, append.base); offset <= last; ++offset)
                      row.delivered.push_back(append.hash_at(offset));
                    return true;
                  });
  // The hashes come with the command, which may lack some (ColdAppend::hashes). Then store none in the lease;
  // its acks look the transaction ids up instead.
  if (row.delivered.size() != count) row.delivered.clear();
}

void lease(const PopContext& pop, store::CursorRow& row, const Candidate& candidate, std::int64_t last) {
  const PopCommand& command = pop.target.pop;
  INVARIANT(!lease_live(row, pop.cycle.now), "partition {} is leased twice", candidate.pid.value);
  INVARIANT(candidate.first > row.committed, "offset {} is leased, but {} is committed", candidate.first,
            row.committed);
  INVARIANT(row.retry_at <= pop.cycle.now, "partition {} is leased during its retry delay",
            candidate.pid.value);

  row.attempt_count = next_attempt(row, candidate.first);
  row.attempt_offset = candidate.first;
  row.retry_at.reset();

  row.batch_end = last;
  row.batch_start.reset();
  row.worker = store::LeaseId{command.lease_id};
  row.lease_acquired = pop.cycle.now;
  row.lease_expires = pop.cycle.now + lease_us(command, pop.target.options());
  row.lease_conflated = pop.target.conflation;
  row.matches.reset();
  if (candidate.matches != nullptr) {
    row.matches = candidate.matches->slice(candidate.first, last);
    INVARIANT(row.matches->has(candidate.first) && row.matches->has(last),
              "the lease of offsets {} to {} begins or ends without a match", candidate.first, last);
  }
  keep_hashes(pop, row, candidate);
}

// Returns the highest offset up to `last` that fits in the bytes that the pop may still deliver, and
// subtracts the messages from those bytes. Each message counts as the average size within its append.
std::int64_t within_bytes(PopContext& pop, const Candidate& candidate, std::int64_t last) {
  std::optional<std::int64_t> fits;
  for_each_append(
      pop.cycle.view, pop.target.pop.cold, candidate.pid, candidate.first, last,
      [&](const store::AppendView& append) {
        const auto count = static_cast<std::uint64_t>(append.end - append.base + 1);
        const std::uint64_t each = std::max<std::uint64_t>(1, append.retained_bytes.value_or(0) / count);
        const std::int64_t from = std::max(candidate.first, append.base);
        const std::int64_t end = std::min(last, append.end);
        const auto requested = static_cast<std::uint64_t>(std::max<std::int64_t>(end - from + 1, 0));

        if (!fits) fits = candidate.first - 1;

        // The first message of a pop is delivered regardless of its size.
        const bool first_of_all = pop.out.claims.empty() && from == candidate.first;
        std::uint64_t& left = pop.budget.bytes;
        const std::uint64_t taken =
            std::min(requested, std::max<std::uint64_t>(left / each, first_of_all ? 1 : 0));
        if (taken > 0) fits = from + static_cast<std::int64_t>(taken) - 1;
        left -= taken < requested ? left : std::min(taken * each, left);
        return taken == requested && append.end < last;
      });
  // If no message sizes were found, return `last` unchanged. The broker reports the missing messages when it
  // tries to read them for the response.
  return fits.value_or(last);
}

// Counts one partition's lease towards the group's concurrency and rate limits. It is also called for a lease
// that must wait for a read from disk. Otherwise a pop that may deliver one message would request a read for
// every partition that has messages.
void use_allowance(PopContext& pop, std::uint64_t messages) {
  pop.allowance.messages -= messages;
  --pop.allowance.partitions;
}

// Returns the highest offset up to `last` that fits in the pop's byte limit, when the sizes of the first
// messages are not in memory. Returns nullopt if they must be read from disk.
std::optional<std::int64_t> within_bytes_cold(PopContext& pop, const Candidate& candidate,
                                              std::int64_t last) {
  const ColdData& cold_data = pop.target.pop.cold;
  const auto known =
      std::find_if(cold_data.covered.begin(), cold_data.covered.end(), [&](const ColdData::Range& range) {
        return range.pid == candidate.pid && range.from == candidate.first;
      });
  // The messages of one lease are read from the lake or from the log, not from both.
  if (candidate.starts_in_lake()) last = std::min(last, candidate.partition.log_start - 1);
  const std::int64_t cold_end =
      candidate.starts_in_lake() ? last : std::min(last, candidate.partition.rows_start - 1);
  if (known != cold_data.covered.end())
    return within_bytes(pop, candidate, known->to < cold_end ? known->to : last);

  // The message sizes need not be read from disk if the pop takes a single message, which is delivered
  // whatever its size.
  const bool single = std::min(pop.budget.messages, pop.allowance.messages) == 1;
  if (single && pop.out.claims.empty() && !candidate.starts_in_lake()) return last;
  // A Kafka share group's pop takes one message from each partition, so reading its size from disk would cost
  // as much as reading the message. The broker limits the size of the response instead.
  if (pop.target.pop.share && !candidate.starts_in_lake()) return last;

  pop.request_read({.kind = ColdRead::Kind::appends,
                    .pid = candidate.pid,
                    .queue_id = pop.target.queue->hash,
                    .from = candidate.first,
                    .to = cold_end,
                    .bytes_max = pop.cycle.bounds.pop_bytes});
  const std::uint64_t messages = candidate.count_to(last);
  pop.budget.messages -= std::min(pop.budget.messages, messages);
  use_allowance(pop, messages);
  return std::nullopt;
}

// Returns the last offset to lease in [candidate.first, newest], given the pop's limits on messages and
// bytes, or nullopt if data must first be read from disk.
std::optional<std::int64_t> last_to_claim(PopContext& pop, const Candidate& candidate, std::int64_t newest) {
  // A dead letter that is being redelivered may be so old that its size is no longer in memory. Then ignore
  // the pop's byte limit here; the broker later shortens the lease to what fits in its response.
  if (candidate.cursor->on_redriven())
    return candidate.starts_cold() ? newest : within_bytes(pop, candidate, newest);

  if (pop.target.conflation) {
    const bool known =
        !candidate.is_cold(newest) || pop.target.pop.cold.covers(candidate.pid, newest, newest);
    if (known) return newest;
    pop.request_read({.kind = ColdRead::Kind::appends,
                      .pid = candidate.pid,
                      .queue_id = pop.target.queue->hash,
                      .from = newest,
                      .to = newest});
    use_allowance(pop, 1);
    return std::nullopt;
  }

  // A lease of messages from the lake stores a hash of each in the cursor, and the memory limit never refuses
  // an update of a cursor. To bound that growth, a tenant that has used up its memory gets one such message
  // at a time.
  const bool lacks_memory = candidate.starts_in_lake() && pop.cycle.budget->reserve_is_spent();
  const std::int64_t last = candidate.last_of(newest, lacks_memory ? 1 : pop.budget.messages);
  const std::optional<std::int64_t> fits =
      candidate.starts_cold() ? within_bytes_cold(pop, candidate, last) : within_bytes(pop, candidate, last);
  return fits ? std::optional(candidate.last_of(*fits)) : std::nullopt;
}

store::RateBucket bucket_of(const PopContext& pop, const store::CursorRow& cursor) {
  return {pop.allowance.limits.partition_rate_limit, cursor.rate_empty_at};
}

// Returns the highest offset up to `last` that the group's and the partition's rate limits allow. The caller
// has checked that each allows at least one message.
std::int64_t within_rates(const PopContext& pop, const Candidate& candidate, std::int64_t last) {
  const std::uint64_t tokens =
      std::min(pop.allowance.messages, bucket_of(pop, *candidate.cursor).tokens(pop.cycle.now));
  return pop.target.conflation ? last : candidate.last_of(last, tokens);
}

// Charges leased messages to the partition's rate limit, the pop's batch size and the group's limits.
// Releasing the lease does not refund the rate limits, because its messages may already have been sent.
void charge_claim(PopContext& pop, store::CursorRow& cursor, std::uint64_t messages) {
  cursor.rate_empty_at = bucket_of(pop, cursor).after_taking(messages, pop.cycle.now);
  pop.budget.messages -= messages;
  use_allowance(pop, messages);
  pop.delivered += messages;
}

// How the earlier deliveries of a partition's next message restrict its next lease.
struct Redelivery {
  std::optional<store::LeaseExpiries> expiries;
  // A lease on the message has expired, and the queue has maxDeliveries. An expired batch does not show which
  // message stopped its worker, so its messages are redelivered one at a time.
  bool isolating = false;
  // The next delivery is the last that a Kafka share group's delivery limit allows, or is beyond it. The
  // message is then delivered alone. Otherwise a message that crashes its worker would use up the deliveries
  // of the whole batch.
  bool at_limit = false;
  bool exhausted = false;  // the message has used up its deliveries, and is to be dead-lettered
};

// Works out how earlier deliveries restrict the next lease. `head` is the offset of the first message that
// the lease would deliver.
Redelivery redelivery_of(const PopContext& pop, const Candidate& candidate, std::int64_t head) {
  Redelivery out{.expiries = expiries_from(*candidate.cursor, head)};
  const std::int64_t max_deliveries = pop.target.options().max_deliveries;
  out.isolating = out.expiries && max_deliveries > 0;
  const bool expired_too_often =
      out.isolating && out.expiries->alone && out.expiries->count >= max_deliveries;

  const std::uint32_t limit = pop.target.pop.delivery_limit;
  const std::uint32_t attempt = next_attempt(*candidate.cursor, candidate.first);
  out.at_limit = limit > 0 && attempt >= std::max(limit, 2U);
  const bool delivered_too_often = out.at_limit && attempt > limit;

  out.exhausted = expired_too_often || delivered_too_often;
  return out;
}

// Leases the messages from `candidate.first` to `last`, adds them to the pop's outcome and emits the cursor.
void grant_claim(PopContext& pop, Candidate& candidate, std::int64_t last, const Redelivery& redelivery) {
  store::CursorRow& row = *candidate.cursor;
  const bool after_expiry = row.worker.has_value();
  if (after_expiry) row.failure = last_failure(row, pop.cycle.now);
  if (row.failure && row.failure->offset < candidate.first) row.failure.reset();
  lease(pop, row, candidate, last);
  row.expiries = redelivery.expiries;

  PopClaim out;
  out.pid = candidate.pid;
  out.queue_id = pop.target.queue->hash;
  out.first = static_cast<std::uint64_t>(candidate.first);
  out.last = static_cast<std::uint64_t>(last);
  out.deliver_from = pop.target.conflation ? out.last : out.first;
  out.delivery_attempt = pop.target.pop.commit_on_delivery ? 1 : row.attempt_count;
  out.cold = candidate.starts_cold();
  out.after_expiry = after_expiry;
  out.expiries = redelivery.expiries ? redelivery.expiries->count : 0;
  out.exhausted = redelivery.exhausted;
  out.matches = row.matches;

  charge_claim(pop, row, pop.target.conflation ? 1 : candidate.count_to(last));
  pop.out.scans.clear();
  pop.out.claims.reserve(pop.out.partitions_max);
  pop.out.claims.push_back(std::move(out));
  emit_head_cursor(pop.cycle, pop.target.set_cursor(candidate.pid, row));
}

// Leases as many of the messages from `candidate.first` to `newest` as the limits of the pop allow.
void claim(PopContext& pop, Candidate& candidate, std::int64_t newest) {
  // If the group has reached its rate or concurrency limit, lease nothing and report the pop as throttled.
  // This is only for a pop that names its partition; other pops check the limit before they visit a
  // partition.
  if (pop.allowance.throttle) {
    pop.out.throttled = true;
    return;
  }

  const bool conflating = pop.target.conflation;
  const bool share = pop.target.pop.share;
  const std::int64_t head = conflating ? newest : candidate.first;
  const Redelivery redelivery = redelivery_of(pop, candidate, head);
  // A message whose earlier deliveries have failed may have to be delivered alone. A Kafka share group's pop
  // combines messages from many partitions, so it takes such a message only if it has leased nothing yet.
  // Whether or not it does, it visits no more partitions.
  if (share && (redelivery.isolating || redelivery.at_limit)) {
    pop.budget.stopped_early = true;
    if (!pop.out.claims.empty()) return;
  }

  const std::int64_t wanted = redelivery.isolating || share ? head : within_rates(pop, candidate, newest);
  const auto last = last_to_claim(pop, candidate, wanted);
  if (!last || *last < candidate.first) return;
  if (!pop.awaits_broker()) return grant_claim(pop, candidate, *last, redelivery);

  // The pop is waiting for reads from disk, and leases nothing until it is submitted again. Still subtract
  // this partition's messages from its limits, so that it does not request reads for more messages than it
  // can return.
  ++pop.budget.skipped;
  const std::uint64_t messages = conflating ? 1 : candidate.count_to(*last);
  pop.budget.messages -= messages;
  use_allowance(pop, messages);
}

// Leases redriven messages (dead letters returned to the group) with consecutive offsets. Either all of them
// hold a copy of their payload or none does, so that an ack can tell from the first whether a dead letter
// needs a read of the lake. Conflation, the queue's delay and its window buffer do not apply to them.
void claim_redriven(PopContext& pop, Candidate& candidate) {
  candidate.first = candidate.cursor->redrive->head;
  std::uint64_t left =
      pop.target.conflation ? 1 : std::min(pop.budget.messages, pop.cycle.bounds.redriven_per_lease.get());
  std::int64_t last = candidate.first - 1;
  std::optional<bool> copies;
  each_redriven(pop.cycle.view, candidate.pid, pop.target.pop.group, candidate.first,
                [&](std::int64_t offset, const store::RedrivenHead& row) {
                  if (offset != last + 1 || (copies && *copies != row.has_copy)) return false;
                  copies = row.has_copy;
                  last = offset;
                  return --left > 0;
                });
  claim(pop, candidate, last);
}

// Returns whether the pop's group starts at the partition's end: it asks for new messages only, and has no
// registration on the queue that would fix its start. A pop that names its partition may have none.
bool starts_at_end(const PopContext& pop) {
  return !pop.target.registration && pop.target.pop.group != kQueueMode &&
         pop.target.pop.subscription.mode == Subscription::Mode::fresh;
}

// Handles a partition with nothing to deliver. The cursor still moves to the end if retention deleted its
// unread messages, or if this is the first pop of an unregistered group that subscribes to new messages only.
void skip_to_end(PopContext& pop, Candidate& candidate, bool is_new_cursor) {
  const bool emptied = candidate.cursor->committed < candidate.partition.last_offset ||
                       (is_new_cursor && candidate.partition.log_start > candidate.partition.last_offset);
  if (!emptied && !(is_new_cursor && starts_at_end(pop))) return;
  candidate.cursor->committed = std::max(candidate.cursor->committed, candidate.partition.last_offset);
  clear_lease(*candidate.cursor);
  reset_retry_state(*candidate.cursor);
  pop.cycle.emit(pop.target.set_cursor(candidate.pid, *candidate.cursor));
}

// A queue with the option windowBuffer holds messages back until pushes pause. Returns the latest time until
// which it may hold the next message. If that message's timestamp was evicted from memory, returns now:
// eviction waits for that time, unless the option was set later.
std::int64_t window_limit(const PopContext& pop, const Candidate& candidate) {
  const auto head = store::append_at(pop.cycle.view, candidate.pid, candidate.first);
  if (!head) return pop.cycle.now;
  const store::QueueRow& queue = pop.target.options();
  const std::int64_t seconds =
      queue.window_buffer_max_seconds > 0 ? queue.window_buffer_max_seconds : queue.window_buffer;
  return head->created_at + seconds * kSecondUs;
}

// Returns whether a live lease, a retry delay or the partition's rate limit keeps the group from claiming the
// partition now. If so, schedules a recheck for the time when that ends.
bool must_wait(PopContext& pop, const store::CursorRow& cursor) {
  std::int64_t until = bucket_of(pop, cursor).next_at();
  if (lease_live(cursor, pop.cycle.now))
    until = *cursor.lease_expires;
  else if (cursor.retry_at > pop.cycle.now)
    until = *cursor.retry_at;

  if (until > pop.cycle.now) pop.schedule_recheck(until);
  return until > pop.cycle.now;
}

// Returns the first offset that the log or the lake can deliver, or nullopt if the group cannot pop from the
// partition. If the group's next message is compacted, a pop of that queue is rejected. A pop by namespace or
// task only skips the partition, because it has other queues to serve.
std::optional<std::int64_t> oldest_deliverable(PopContext& pop, const Candidate& candidate) {
  const PopCommand& command = pop.target.pop;
  const std::int64_t log_start = candidate.partition.log_start;
  const bool has_history = store::first_readable(*pop.target.queue, candidate.partition) < log_start;
  if (has_history && command.cold.unreadable(candidate.pid)) return std::nullopt;

  const std::int64_t next = candidate.cursor ? candidate.cursor->committed + 1 : 0;
  if (next < log_start) {
    if (auto error = check_next_in_log(pop.cycle, pop.target, candidate.pid, candidate.cursor)) {
      if (!command.labels) pop.cycle.reject(std::move(error));
      return std::nullopt;
    }
  }
  if (!has_history || next >= log_start) return log_start;
  return std::clamp(command.cold.history_start(candidate.pid),
                    first_unerased(pop.cycle.view, *pop.target.queue, candidate.pid, candidate.partition),
                    log_start);
}

// Leases the messages from `candidate.first` on that neither the queue's windowBuffer nor its
// delayedProcessing holds back.
void claim_due(PopContext& pop, Candidate& candidate) {
  const std::int32_t window = pop.target.options().window_buffer;
  const std::int64_t quiet_at = candidate.partition.last_created_at + std::int64_t{window} * kSecondUs;
  if (window > 0 && quiet_at > pop.cycle.now) {
    const std::int64_t ends = std::min(quiet_at, window_limit(pop, candidate));
    if (ends > pop.cycle.now) return pop.schedule_recheck(ends);
  }

  const auto newest = newest_due(pop, candidate);
  if (!newest) return;
  if (*newest < candidate.first) return pop.schedule_recheck(due_at(pop, candidate));
  claim(pop, candidate, *newest);
}

// Asks the broker to test the messages from `candidate.first` on. A pop that has leased some, or has asked
// for a cold read, ends instead.
void request_scan(PopContext& pop, const Candidate& candidate) {
  const PopCommand& command = pop.target.pop;
  if (!pop.out.claims.empty() || !pop.out.cold_reads.empty()) {
    pop.budget.stopped_early = true;
    return;
  }

  const auto head = store::append_at(pop.cycle.view, candidate.pid, candidate.first);
  if (command.scan_before_us != 0 && head && head->created_at >= command.scan_before_us) return;
  if (std::ranges::contains(pop.out.scans, candidate.pid, &ScanRequest::pid)) return;

  const std::uint64_t wanted = std::min(
      {pop.budget.messages, pop.allowance.messages, bucket_of(pop, *candidate.cursor).tokens(pop.cycle.now)});
  pop.out.planned_at = pop.cycle.now;
  pop.out.scans.push_back(
      {.pid = candidate.pid,
       .filter = pop.target.registration->filter_hash(),
       .from = candidate.first,
       .to = candidate.partition.last_offset,
       .wanted = command.share ? 1 : static_cast<std::uint32_t>(std::max<std::uint64_t>(wanted, 1))});
}

// Moves a filtered group to its next match, and leases from there.
void claim_matches(PopContext& pop, Candidate& candidate) {
  if (std::ranges::contains(pop.out.cold_reads, candidate.pid, &ColdRead::pid)) return;
  const ScanResult* result = find_result(pop.target.pop.scanned, candidate.pid);
  if (result != nullptr && result->unreadable) return;
  if (result == nullptr || !result->covers(candidate.first) ||
      result->matches.filter != pop.target.registration->filter_hash() ||
      result->matches.last > candidate.partition.last_offset)
    return request_scan(pop, candidate);

  store::CursorRow& cursor = *candidate.cursor;
  const bool has_match = pass_to_match(cursor, *result);
  const bool has_moved = std::exchange(candidate.first, cursor.committed + 1) != cursor.committed + 1;

  const std::size_t claims = pop.out.claims.size();
  if (has_match) {
    candidate.matches = &result->matches;
    claim_due(pop, candidate);
  }
  if (has_moved && pop.out.claims.size() == claims)
    pop.cycle.emit(pop.target.set_cursor(candidate.pid, cursor));
}

}  // namespace

void try_claim(PopContext& pop, Pid pid) {
  const auto partition = pop.cycle.view.partition(pid);
  if (!partition || partition->last_offset < 0) return;
  Candidate candidate{.pid = pid,
                      .partition = *partition,
                      .cursor = pop.cycle.view.cursor(pid, pop.target.group_id()),
                      .head_timestamp = std::nullopt};
  const bool is_new_cursor = !candidate.cursor;

  const bool paused = pop.target.paused() || pop.target.options().pauses.stops(pid);
  // A paused partition or group delivers nothing. If the group has no cursor yet, do not return yet: the pop
  // may have to store the group's starting offset even so. The pause is checked again after that.
  if (paused && candidate.cursor) return;
  if (candidate.cursor && must_wait(pop, *candidate.cursor)) return;

  const auto oldest = oldest_deliverable(pop, candidate);
  if (!oldest) return;
  if (is_new_cursor) {
    ColdRead cold_read;
    candidate.cursor = first_cursor(pop.cycle, pop.target, pid, candidate.partition, cold_read);
    if (!candidate.cursor) return pop.request_read(cold_read);
  }

  store::CursorRow& cursor = *candidate.cursor;
  if (cursor.redrive) turn_to_redriven(pop.cycle.view, pid, pop.target.pop.group, cursor);
  if (cursor.on_redriven()) return claim_redriven(pop, candidate);

  move_to_lease(cursor);
  candidate.first = std::max(cursor.committed + 1, *oldest);
  if (candidate.first > candidate.partition.last_offset) return skip_to_end(pop, candidate, is_new_cursor);
  if (paused) return;
  pass_removed(cursor, candidate.first);
  pop.target.filtered() ? claim_matches(pop, candidate) : claim_due(pop, candidate);
}

void pass_removed(store::CursorRow& row, std::int64_t oldest) {
  if (oldest <= row.committed + 1) return;
  row.committed = oldest - 1;
  // Reset the retry count, so that the failures of a message that has been removed do not count against the
  // next one.
  if (!row.failure || row.failure->offset < oldest) row.batch_retry_count = 0;
}

void end_claims(PopContext& pop) {
  const store::Allowance& allowance = pop.allowance;
  const PopTarget& target = pop.target;
  pop.out.paced = pop.out.claims.empty() && allowance.limits.any();
  if (allowance.throttle && (!target.pop.partition || pop.out.throttled))
    pop.schedule_recheck(allowance.throttle.until_us);
  if (pop.delivered > 0 && allowance.rate.limit.on())
    pop.cycle.emit(GroupRateSet{{target.queue->tenant, target.queue->name, target.pop.group},
                                allowance.rate.after_taking(pop.delivered, pop.cycle.now)});
}

void clear_lease(store::CursorRow& row) {
  row.batch_end.reset();
  row.batch_start.reset();
  row.worker.reset();
  row.lease_expires.reset();
  row.lease_acquired.reset();
  row.lease_conflated = false;
  row.delivered.clear();
  row.matches.reset();
}

}  // namespace queen::machine::detail
