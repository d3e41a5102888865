#include "machine/commands/timers.h"

#include <algorithm>
#include <limits>

#include "base/backoff.h"
#include "machine/model/effects.h"
#include "machine/model/encryption.h"
#include "machine/model/numbered_topic.h"
#include "machine/model/schedule.h"
#include "machine/plan/cycle.h"
#include "machine/plan/implicit_queue.h"
#include "store/typed/backlog.h"

namespace queen::machine {
namespace detail {
namespace {

std::int64_t saturating_add(std::int64_t at, std::int64_t delay) {
  constexpr std::int64_t kEnd = std::numeric_limits<std::int64_t>::max();
  if (delay > 0 && at > kEnd - delay) return kEnd;
  return std::max<std::int64_t>(at + delay, 0);
}

// A timer creates its queue when it fires, and by then nothing says which labels its sender may give. So a
// queue that must not get all of them is created now, as is one that would lack those of a deleted queue.
void decide_labels(Cycle& cycle, const Command& command, const std::string& queue) {
  if (queue_row(cycle.view, command.tenant, queue)) return;
  if (!command.withheld_labels.contains(queue) && !missing_labels(cycle.view, command.tenant, queue)) return;

  const Uuid uuid = derived_uuid(command.request_id, "timer queue " + queue, 0);
  cycle.emit(QueueUpsert{command.tenant, queue, implicit_queue(cycle, command, queue, uuid)});
}

// Returns the next three times of the schedule that `op` sets. Programs set their schedules whenever they
// start. So a schedule whose times stay the same keeps its next occurrence, even one that is overdue.
RequestResult<std::vector<std::int64_t>> next_times(const Cycle& cycle, const Command& command,
                                                    const TimerOp& op) {
  constexpr std::size_t kTimesShown = 3;
  const auto times = Schedule::of(*op.recurrence);
  if (!times) return times.error();

  std::optional<std::int64_t> start = op.at_us;
  if (!start && op.delay_us > 0) start = saturating_add(cycle.now, op.delay_us);
  const auto old = store::kTimers.get(cycle.view, {command.tenant, op.queue, op.key});
  const bool continues = old && old->recurrence == op.recurrence &&
                         (!op.at_us || times->has_reached(*op.at_us, old->deliver_at, cycle.now));

  std::vector<std::int64_t> next;
  for (auto time = continues ? old->deliver_at : times->first(start, cycle.now); time;
       time = times->after(*time)) {
    next.push_back(*time);
    if (next.size() == kTimesShown) return next;
  }
  return RequestError{ErrorCode::bad_request, "the cron expression never fires"};
}

// `next` has the next times of a schedule, and is empty for any other timer.
TimerOpOutcome schedule(Cycle& cycle, const Command& command, const TimerOp& op,
                        std::vector<std::int64_t> next) {
  decide_labels(cycle, command, op.queue);
  const auto old = store::kTimers.get(cycle.view, {command.tenant, op.queue, op.key});
  store::TimerRow row;
  row.partition = op.partition;
  row.deliver_at = next.empty() ? op.at_us.value_or(saturating_add(cycle.now, op.delay_us)) : next.front();
  row.recurrence = op.recurrence;
  row.payload = op.payload;
  row.raw = op.raw;
  row.encrypted = op.encrypted;
  row.transaction_id = op.transaction_id;
  row.message_id = op.message_id;
  row.producer_sub = op.producer_sub;
  row.created = old ? old->created : cycle.now;
  row.updated = cycle.now;

  using Status = TimerOpOutcome::Status;
  TimerOpOutcome out{old ? Status::rescheduled : Status::scheduled, next_transaction_id(op.key, row),
                     op.message_id, row.deliver_at, std::move(next)};
  cycle.emit(TimerUpsert{command.tenant, op.queue, op.key, std::move(row)});
  return out;
}

TimerOpOutcome cancel(Cycle& cycle, const Command& command, const TimerOp& op) {
  using Status = TimerOpOutcome::Status;
  const auto old = store::kTimers.get(cycle.view, {command.tenant, op.queue, op.key});
  if (!old) return {Status::absent, op.transaction_id, {}, 0};
  cycle.emit(TimerDelete{command.tenant, op.queue, op.key});
  return {Status::cancelled, next_transaction_id(op.key, *old), {}, 0};
}

// Plans one TimerFireCommand.
class TimerFirePlanner {
 public:
  TimerFirePlanner(Cycle& cycle, const Command& command, const TimerFireCommand& fire)
      : cycle_(cycle), command_(command), fire_(fire) {}

  TimerFireOutcome run() {
    find_due();
    for (const PushBatch& batch : push_.batches)
      runs_.push_back({.after = last_message_time(cycle_.view, command_.tenant, batch.queue, batch.partition),
                       .oldest = INT64_MAX});

    PushOutcome pushed;
    if (!push_.batches.empty()) {
      auto planned = plan(cycle_, command_, push_);
      INVARIANT(planned.has_value(), "the push of fired timers was rejected: {}", planned.error().code);
      pushed = std::move(*planned);
    }

    for (const Due& due : due_) settle(due, pushed.batches[due.batch].items[due.item]);
    for (std::size_t b = 0; b < runs_.size(); ++b)
      note_derived(cycle_, command_.tenant, push_.batches[b].queue, push_.batches[b].partition, runs_[b]);
    return out_;
  }

 private:
  struct Due {
    const TimerFireCommand::Timer* timer = nullptr;
    store::TimerRow row;
    std::size_t batch = 0;  // the index in push_.batches of the batch with the timer's message
    std::uint32_t item = 0;
  };

  // Selects the timers that are unchanged and due, and builds `push_` from their messages.
  void find_due() {
    std::vector<std::vector<bool>> selected(fire_.push.batches.size());
    for (std::size_t b = 0; b < selected.size(); ++b) selected[b].resize(fire_.push.batches[b].items());
    std::size_t fan_out = 0;
    for (const TimerFireCommand::Timer& timer : fire_.timers) {
      auto row = store::kTimers.get(cycle_.view, {command_.tenant, timer.queue, timer.key});
      if (!row || row->message_id != timer.message_id ||
          std::max(row->due(), timer.occurrence_at) > cycle_.now ||
          (row->recurrence && timer.next_at <= row->deliver_at) || fan_out > kFanOutMax ||
          lacks_encryption(timer, *row) || !take_room(timer.queue)) {
        ++out_.skipped;
        continue;
      }
      const std::size_t groups = fan_out_of(cycle_, command_.tenant, timer.queue);
      fan_out += groups;
      if (postpone_if_full(timer, *row, groups)) continue;
      selected[timer.batch][timer.item] = true;
      due_.push_back({&timer, *std::move(row), timer.batch, timer.item});
    }

    push_.batch_bytes_max = fire_.push.batch_bytes_max;
    std::vector<std::size_t> batch_at(selected.size());
    std::vector<std::vector<std::uint32_t>> item_at(selected.size());
    for (std::size_t b = 0; b < selected.size(); ++b) {
      batch_at[b] = push_.batches.size();
      item_at[b] = copy_selected(fire_.push.batches[b], selected[b]);
    }
    for (Due& due : due_) {
      due.item = item_at[due.batch][due.item];
      due.batch = batch_at[due.batch];
    }
  }

  // Returns whether the queue's encryption was turned on after the broker had prepared the timer's message as
  // plaintext. The timer is then skipped, and the broker encrypts its message at the next attempt.
  bool lacks_encryption(const TimerFireCommand::Timer& timer, const store::TimerRow& row) const {
    if (row.encrypted || fire_.push.batches[timer.batch].encrypted) return false;
    return is_encrypted(cycle_.view, command_.tenant, timer.queue);
  }

  // Counts one more fired timer against the queue's maxSize. Returns false if there is no room for it; the
  // timer then stays scheduled.
  bool take_room(std::string_view queue) {
    const auto backlog = store::bounded_backlog(cycle_.view, command_.tenant, queue);
    return !backlog || taken_[queue]++ < backlog->room();
  }

  // Postpones the timer, and returns true, if its tenant has no memory left and firing would take more than
  // it frees. Firing deletes the timer's rows, but if it creates a partition, each consumer group gets an
  // index entry for that. A schedule frees nothing. The postponement does not count as a failed attempt.
  bool postpone_if_full(const TimerFireCommand::Timer& timer, const store::TimerRow& row,
                        std::size_t groups) {
    // The least memory that a timer's rows take, without the payload.
    constexpr std::int64_t kTimerRowsBytes = 200;
    if (!cycle_.budget->reserve_is_spent()) return false;
    const bool frees_enough = store::pid_of(cycle_.view, command_.tenant, timer.queue, row.partition) ||
                              static_cast<std::int64_t>(groups) * store::kReadyEntryBytes <=
                                  kTimerRowsBytes + std::ssize(row.payload);
    if (frees_enough && !row.recurrence) return false;

    cycle_.emit(TimerBackoff{command_.tenant, timer.queue, timer.key,
                             saturating_add(cycle_.now, fire_.backoff_max_us), row.attempts,
                             "the tenant's memory quota is exceeded", row.updated});
    ++out_.failed;
    return true;
  }

  // Copies the selected items of `from` into a new batch of `push_`. Returns, for each selected item, its
  // index in the new batch.
  std::vector<std::uint32_t> copy_selected(const PushBatch& from, const std::vector<bool>& selected) {
    std::vector<std::uint32_t> indexes(selected.size());
    if (std::find(selected.begin(), selected.end(), true) == selected.end()) return indexes;

    PushBatch& batch = push_.batches.emplace_back();
    batch.queue = from.queue;
    batch.partition = from.partition;
    // The queue may have become a topic since the timers were scheduled.
    if (const auto topic = NumberedTopic::find(cycle_.view, command_.tenant, from.queue))
      batch.partition = topic->partition_for(from.partition);
    // Bypass the push's check for plaintext in an encrypted queue; each timer has been checked already.
    batch.encrypted = true;
    batch.times = from.times;

    std::uint32_t begin = 0;
    Bytes hashes, frames;
    for (std::size_t i = 0; i < selected.size(); ++i) {
      const std::uint32_t end = from.frame_ends[i];
      if (selected[i]) {
        indexes[i] = static_cast<std::uint32_t>(batch.items());
        hashes.append(from.hashes, i * kHashBytes, kHashBytes);
        frames.append(from.frames, begin, end - begin);
        batch.frame_ends.push_back(static_cast<std::uint32_t>(frames.size()));
      }
      begin = end;
    }

    batch.hashes = std::move(hashes);
    batch.frames = std::move(frames);
    if (batch.items() == from.items()) batch.stored = from.stored;
    return indexes;
  }

  void settle(const Due& due, const PushItemOutcome& item) {
    if (item.status == PushItemOutcome::Status::too_large) {
      if (push_.batches[due.batch].items() == 1)
        return record_failure(
            due, entry_limit_error("the message", push_.batches[due.batch].weight(), push_.batch_bytes_max));
      // The batch is too large, but another timer's message may be the cause. Skip this timer; the caller
      // retries with fewer timers.
      ++out_.skipped;
      return;
    }
    if (item.first_in_batch && !has_window(due)) {
      // The push dropped this timer's message because another in its batch has the same transaction id,
      // although the queue does not deduplicate. Keep the timer, so that it fires later.
      ++out_.skipped;
      return;
    }

    ++(item.status == PushItemOutcome::Status::queued ? out_.fired : out_.duplicates);
    if (item.status == PushItemOutcome::Status::queued) {
      DerivedMessages::Run& run = runs_[due.batch];
      run.oldest = std::min(run.oldest, due.row.updated);
      run.newest = std::max(run.newest, due.row.updated);
    }
    finish(due);
  }

  bool has_window(const Due& due) const {
    const auto* queue = queue_row(cycle_.view, command_.tenant, due.timer->queue);
    return queue && queue->dedup_window_seconds > 0;
  }

  void record_failure(const Due& due, std::string error) {
    const std::uint32_t attempts = due.row.attempts + 1;
    if (attempts >= fire_.attempts_max && due.timer->dead_letter_payload)
      return move_to_dlq(due, attempts, std::move(error));

    const std::int64_t delay = Backoff(fire_.backoff_min_us, fire_.backoff_max_us).after(due.row.attempts);
    cycle_.emit(TimerBackoff{command_.tenant, due.timer->queue, due.timer->key,
                             saturating_add(cycle_.now, delay), attempts, std::move(error), due.row.updated});
    ++out_.failed;
  }

  void move_to_dlq(const Due& due, std::uint32_t attempts, std::string error) {
    store::DeadLetterRow dead_letter;
    const std::size_t ordinal =
        fire_.push.batches.size() + out_.dead_lettered;  // makes a new partition's UUID unique in the command
    dead_letter.pid = ensure_partition(cycle_, command_, due.timer->queue, due.row.partition, ordinal);
    dead_letter.group = kTimerGroup;
    dead_letter.offset = -1;
    dead_letter.message_id = due.row.message_id;
    dead_letter.transaction_id =
        due.row.recurrence ? occurrence_id(due.timer->key, due.timer->occurrence_at) : due.row.transaction_id;
    dead_letter.payload = *due.timer->dead_letter_payload;
    dead_letter.error = std::move(error);
    dead_letter.retry_count = attempts;
    dead_letter.failed_at = cycle_.now;

    const Uuid id = derived_uuid(command_.request_id, "timer letter", out_.dead_lettered);
    cycle_.emit(DlqInsert{id, command_.tenant, due.timer->queue, std::move(dead_letter)});
    // The timer may be erased data that a restore from a backup has brought back. When the erasure is run
    // again, it cannot tell this dead letter from that of a newer timer, and leaves it. Record the dead
    // letter, so that the erasure at least reports that erased data may remain.
    note_derived(
        cycle_, command_.tenant, due.timer->queue, due.row.partition,
        {.after = cycle_.now, .oldest = due.row.updated, .newest = cycle_.now, .through = cycle_.now});
    finish(due);
    ++out_.dead_lettered;
  }

  // Deletes a timer, or sets a schedule again. The new message id makes a repetition of the command skip it.
  void finish(const Due& due) {
    const TimerFireCommand::Timer& timer = *due.timer;
    if (!due.row.recurrence) return cycle_.emit(TimerDelete{command_.tenant, timer.queue, timer.key});

    if (timer.sealed_payload) {
      store::TimerRow sealed = due.row;
      sealed.payload = *timer.sealed_payload;
      sealed.raw = false;
      sealed.encrypted = true;
      cycle_.emit(TimerUpsert{command_.tenant, timer.queue, timer.key, std::move(sealed)});
    }

    const auto ordinal = static_cast<std::uint64_t>(&timer - fire_.timers.data());
    cycle_.emit(TimerAdvance{command_.tenant, timer.queue, timer.key, timer.next_at,
                             derived_uuid(command_.request_id, "occurrence", ordinal)});
  }

  Cycle& cycle_;
  const Command& command_;
  const TimerFireCommand& fire_;
  // For each batch of `push_`, the range of times at which its timers were scheduled. It is recorded so that
  // an erasure can later tell whether the messages came from erased timers.
  std::vector<DerivedMessages::Run> runs_;
  // For each queue, how many timers this command has counted against the queue's message limit, maxSize.
  std::map<std::string_view, std::int64_t> taken_;
  TimerFireOutcome out_;
  std::vector<Due> due_;
  PushCommand push_;
};

}  // namespace

RequestResult<TimersOutcome> plan(Cycle& cycle, const Command& command, const TimersCommand& timers) {
  std::vector<std::vector<std::int64_t>> next(timers.ops.size());
  for (std::size_t i = 0; i < timers.ops.size(); ++i) {
    const TimerOp& op = timers.ops[i];
    if (op.kind != TimerOp::Kind::schedule) continue;
    if (const auto topic = NumberedTopic::find(cycle.view, command.tenant, op.queue))
      if (auto error = topic->check(op.partition)) return *std::move(error);
    if (!op.encrypted && is_encrypted(cycle.view, command.tenant, op.queue))
      return RequestError{
          ErrorCode::encryption_required,
          "queue " + op.queue + " is encrypted, and the payload is not: the node has no encryption key"};
    if (!op.recurrence) continue;

    auto times = next_times(cycle, command, op);
    if (!times) return std::move(times).error();
    next[i] = *std::move(times);
  }

  TimersOutcome out;
  out.ops.reserve(timers.ops.size());
  for (std::size_t i = 0; i < timers.ops.size(); ++i) {
    const TimerOp& op = timers.ops[i];
    out.ops.push_back(op.kind == TimerOp::Kind::schedule ? schedule(cycle, command, op, std::move(next[i]))
                                                         : cancel(cycle, command, op));
  }
  return out;
}

TimerFireOutcome plan(Cycle& cycle, const Command& command, const TimerFireCommand& fire) {
  return TimerFirePlanner(cycle, command, fire).run();
}

}  // namespace detail

void TimersCommand::check(CommandRules& rules) const {
  // The longest transaction id or producer name that fits in a message frame (docs/formats/qlog.md).
  constexpr std::size_t kFrameTextBytesMax = 65'535;
  for (const TimerOp& op : ops) {
    if (op.kind != TimerOp::Kind::schedule) continue;
    rules.require(op.transaction_id.size() <= kFrameTextBytesMax &&
                      (!op.producer_sub || op.producer_sub->size() <= kFrameTextBytesMax),
                  "the transactionId or producer of a timer does not fit in a message");
    rules.within("at_us", op.at_us.value_or(0), 0);
    rules.require(!op.recurrence || (op.recurrence->valid() && op.transaction_id.empty()),
                  "a schedule is malformed");
    if (op.recurrence) rules.within("delay_us", op.delay_us, -CommandRules::kMagnitudeMax);
  }
}

std::uint64_t TimersCommand::estimated_bytes() const {
  std::uint64_t bytes = kCommandBytes;
  for (const TimerOp& op : ops)
    bytes += kCommandBytes + op.queue.size() + op.key.size() + op.transaction_id.size() + op.payload.size() +
             (op.recurrence ? op.recurrence->cron.size() + op.recurrence->zone.size() : 0);
  return bytes;
}

bool TimersCommand::grows() const {
  return std::ranges::any_of(ops, [](const TimerOp& op) { return op.kind == TimerOp::Kind::schedule; });
}

void TimerFireCommand::check(CommandRules& rules) const {
  push.check(rules);
  for (const Timer& timer : timers)
    rules.require(timer.batch < push.batches.size() && timer.item < push.batches[timer.batch].items(),
                  "a timer refers to a missing message");
  rules.within("backoff_min_us", backoff_min_us, 0);
  rules.within("backoff_max_us", backoff_max_us, 0);
}

std::uint64_t TimerFireCommand::estimated_bytes() const {
  std::uint64_t bytes = push.estimated_bytes() + timers.size() * kCommandBytes;
  for (const Timer& timer : timers)
    bytes += (timer.dead_letter_payload ? timer.dead_letter_payload->size() : 0) +
             (timer.sealed_payload ? timer.sealed_payload->size() : 0);
  return bytes;
}

}  // namespace queen::machine
