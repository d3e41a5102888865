#include "broker/jobs/timer_firing.h"

#include <algorithm>
#include <map>
#include <tuple>

#include "base/hash.h"
#include "base/message_content.h"
#include "base/text.h"
#include "broker/pipeline/key_activation.h"
#include "crypto/payload_cipher.h"
#include "machine/model/encryption.h"
#include "qlog/format/record.h"
#include "query/dead_letter_payload.h"
#include "query/state/encryption_keys.h"
#include "query/state/erasure_reads.h"
#include "query/store_scan.h"
#include "store/typed/backlog.h"

namespace queen::broker {

TimerFiring::TimerFiring(Submit submit, Dependencies deps, TimerSettings settings,
                         std::uint64_t entry_bytes_max, const Bounds& bounds)
    : submit_(std::move(submit)),
      deps_(std::move(deps)),
      settings_(settings),
      entry_bytes_max_(entry_bytes_max),
      bounds_(bounds) {}

void TimerFiring::scheduled(std::int64_t due_us) {
  std::int64_t earliest_us = scheduled_us_;
  while (due_us < earliest_us && !scheduled_us_.compare_exchange_weak(earliest_us, due_us)) {
  }
  if (Job* job = job_; job != nullptr && due_us <= now_us()) job->wake();
}

std::optional<std::string> TimerFiring::warning() const {
  const Hold hold = hold_;
  if (hold == Hold::none) return std::nullopt;
  if (hold == Hold::key)
    return "timers that were scheduled before their queue was encrypted, and encrypted schedules, wait for a "
           "key that the leader lacks; give it the QUEEN_ENCRYPTION_KEY that is in use and any old ones, or "
           "set "
           "them again";
  return "timers of mirrored queues wait until the sink has read from its bucket the erasures since the "
         "restored backup; start the sink, or delete the row `erasures` in the KV namespace queen-s3 to fire "
         "them anyway";
}

Task<void> TimerFiring::run(Job& job) {
  if (settings_.tick_us == 0) co_return;
  job_ = &job;
  hold_ = Hold::none;

  const query::EncryptionKeys keys(deps_.cipher, deps_.state);
  // Timers of queues with an S3 sink do not fire before this time. The node may have started from an old copy
  // of its disk, with timers that a client has since had erased, and the sink needs time to reapply the
  // erasures that are recorded in its bucket. The wait is short, so that an unreachable bucket cannot stop
  // timers.
  const std::int64_t erasures_until_us = deps_.clock.mono_us() + 5 * kSecondUs;
  WaitingTimers waiting;
  // If the last batch removed or rescheduled a timer, look for the next batch at once. Otherwise wait for a
  // tick, so that the loop does not spin.
  for (bool progressed = true;;) {
    if (!std::exchange(progressed, false)) co_await job.rest(settings_.tick_us);
    if (deps_.clock.mono_us() < retry_at_ || !deps_.state.on(query::kTimersFireSwitch)) continue;

    const bool starting = deps_.clock.mono_us() < erasures_until_us;
    waiting.scheduled(scheduled_us_.exchange(store::kNever));
    DueTimers due = due_timers(deps_.state.rows(), now_us(), settings_, entry_bytes_max_,
                               starting ? deps_.node_started_at_us : 0, &waiting, bounds_,
                               keys.active() ? keys.cipher() : nullptr);
    if (due.lacks_key && keys.cipher() != nullptr && !keys.active()) {
      const Uuid request_id = make_uuid_v7(deps_.clock.wall_us(), deps_.random);
      const auto activated = co_await job.wait(activate_key(keys, submit_, request_id));
      if (!activated) job.fail("a command failed: " + std::string(name_of(activated.error().code)));
    }

    if (due.tenants.empty()) {
      // Due timers that are held back, for an erasure or a missing encryption key, are read again by every
      // search. The pause before the next search therefore grows with their number.
      constexpr std::int64_t kRestPerHeldTimerUs = 2;
      retry_at_ = deps_.clock.mono_us() + due.held * kRestPerHeldTimerUs;
      if (!starting) note_hold(due);
      continue;
    }

    std::vector<OutcomeTask> step;
    step.reserve(due.tenants.size());
    for (auto& [tenant, fire] : due.tenants)
      step.push_back(
          submit_({std::move(tenant), make_uuid_v7(deps_.clock.wall_us(), deps_.random), std::move(fire)}));
    const auto responses = co_await job.wait(when_all(std::move(step)));
    for (const auto& response : responses) progressed |= record(job, response);
  }
}

void TimerFiring::note_hold(const DueTimers& due) {
  const Hold reason = due.lacks_key ? Hold::key : Hold::erasures;
  const Hold hold = due.held > 0 ? reason : Hold::none;
  if (hold_.exchange(hold) != hold && hold != Hold::none)
    deps_.log.warn("timers_held", {{"reason", *warning()}});
}

// Handles the response to a command that fires timers, and returns true if a timer was removed or
// rescheduled. The failure of a whole command is caused by the node, so it does not count against the timers'
// attempts. The failures of individual timers are handled within the command.
bool TimerFiring::record(Job& job, const RequestResult<machine::Outcome>& response) {
  const auto* outcome = response ? std::get_if<machine::TimerFireOutcome>(&response->body) : nullptr;
  if (outcome == nullptr) {
    const ErrorCode code = response ? response->code : response.error().code;
    if (std::exchange(last_error_, code) != code)
      deps_.log.warn("timer_firing_delayed", {{"code", name_of(code)}});
    job.fail("a command failed: " + std::string(name_of(code)));
    retry_at_ = deps_.clock.mono_us() + settings_.transient_backoff_us;
    return false;
  }

  last_error_ = ErrorCode::none;
  if (outcome->dead_lettered > 0) deps_.log.warn("timers_dead_lettered", {{"count", outcome->dead_lettered}});
  return outcome->fired + outcome->duplicates + outcome->failed + outcome->dead_lettered > 0;
}

namespace {

// The size of a timer in a command, excluding its transactionId, subject and payload.
constexpr std::uint64_t kTimerWeight = 32 + sizeof(Hash128) + machine::PushBatch::kItemWeight;

// Groups timers into one command per tenant and one batch per partition.
class Step {
 public:
  Step(const TimerSettings& settings, std::uint64_t entry_bytes_max, const Bounds& bounds)
      : settings_(settings),
        entry_bytes_max_(entry_bytes_max),
        bytes_max_(std::min(bounds.timer_fire_bytes.get(), entry_bytes_max)) {}

  // Adds a due timer to the commands. Returns false if that would exceed their size limit. `cipher` is null
  // unless the queue is encrypted. For a schedule, `row` is that of Occurrences::to_timer(), and `timer` has
  // what that sets.
  bool add(store::TimerKey name, store::TimerRow row, const crypto::PayloadCipher* cipher,
           machine::TimerFireCommand::Timer timer) {
    std::string message = row.raw ? raw_message(row.payload) : std::move(row.payload);
    if (cipher != nullptr && !std::exchange(row.encrypted, true))
      message = cipher->encrypt({crypto::Purpose::payload, name.tenant}, message);

    const std::uint64_t weight = kTimerWeight + message.size() + row.transaction_id.size() +
                                 row.producer_sub.value_or(std::string()).size() +
                                 (timer.sealed_payload ? timer.sealed_payload->size() : 0);
    if (count_ > 0 && weight_ + weight > bytes_max_) return false;
    weight_ += weight;
    ++count_;

    machine::TimerFireCommand& fire = command_of(name.tenant);
    OpenBatch& batch = batch_of(fire, name, row.partition);
    auto& frame_ends = fire.push.batches[batch.index].frame_ends;
    const auto item = static_cast<std::uint32_t>(frame_ends.size());
    append(batch, row, message);
    fire.push.batches[batch.index].encrypted &= row.encrypted;
    auto& times = fire.push.batches[batch.index].times;
    if (row.encrypted) times.reset();
    if (times) times->add(MessageContent::of(message).timestamp_ms);
    frame_ends.push_back(static_cast<std::uint32_t>(batch.frames.size()));

    timer.queue = std::move(name.queue);
    timer.key = std::move(name.timer);
    timer.message_id = row.message_id;
    timer.batch = batch.index;
    timer.item = item;
    if (row.attempts + 1 >= settings_.attempts_max)
      timer.dead_letter_payload = query::DeadLetterPayload{message, row.encrypted}.encode();
    fire.timers.push_back(std::move(timer));
    return true;
  }
  bool full() const { return count_ >= settings_.fire_batch; }
  DueTimers take() {
    for (auto& [name, open] : batches_) {
      machine::PushBatch& batch = command_of(std::get<0>(name)).push.batches[open.index];
      batch.hashes = std::move(open.hashes);
      batch.frames = std::move(open.frames);
    }
    return std::move(out_);
  }

 private:
  struct OpenBatch {
    std::size_t index = 0;  // the position of the batch in its tenant's TimerFireCommand
    Bytes hashes, frames;
  };

  machine::TimerFireCommand& command_of(const std::string& tenant) {
    const auto [at, fresh] = tenants_.try_emplace(tenant, out_.tenants.size());
    if (!fresh) return out_.tenants[at->second].fire;
    machine::TimerFireCommand& fire = out_.tenants.emplace_back(tenant, machine::TimerFireCommand{}).fire;
    fire.push.batch_bytes_max = entry_bytes_max_;
    fire.backoff_min_us = settings_.backoff_min_us;
    fire.backoff_max_us = settings_.backoff_max_us;
    fire.attempts_max = settings_.attempts_max;
    return fire;
  }

  OpenBatch& batch_of(machine::TimerFireCommand& fire, const store::TimerKey& name,
                      const std::string& partition) {
    auto& batches = fire.push.batches;
    const auto [at, fresh] =
        batches_.try_emplace({name.tenant, name.queue, partition}, OpenBatch{batches.size(), {}, {}});
    if (fresh) {
      machine::PushBatch& batch = batches.emplace_back();
      batch.queue = name.queue;
      batch.partition = partition;
      batch.encrypted = true;  // add() clears this when it adds a timer whose payload is not encrypted
      batch.times.emplace();
    }
    return at->second;
  }

  static void append(OpenBatch& batch, const store::TimerRow& row, std::string_view message) {
    qlog::MessageFrame frame;
    frame.encrypted = row.encrypted;
    frame.null_payload = !row.raw && message == "null";
    frame.message_id = row.message_id;
    frame.transaction_id = row.transaction_id;
    if (row.producer_sub) frame.producer_sub = *row.producer_sub;
    if (!frame.null_payload) frame.payload = message;
    qlog::append_frame(batch.frames, frame);
    batch.hashes += xxh3_128(row.transaction_id).view();
  }

  const TimerSettings& settings_;
  const std::uint64_t entry_bytes_max_, bytes_max_;
  DueTimers out_;
  std::map<std::string, std::size_t> tenants_;
  std::map<std::tuple<std::string, std::string, std::string>, OpenBatch> batches_;
  std::uint64_t weight_ = machine::PushBatch::kWeight;
  std::size_t count_ = 0;
};

// Collects the next due timers to fire: first from each queue that was full and has room again, then from all
// other queues.
struct DueSearch {
  using QueueName = WaitingTimers::QueueName;
  // Whether a queue's timers may fire, and how many. A search decides this once per queue, so that the timers
  // stay in order even if the reason to delay them ends during the search.
  struct QueueState {
    bool is_held = false;
    std::int64_t room = 0;
    bool encrypts = false;
  };

  const store::SharedStore& rows;
  const std::int64_t now_us, restored_at;
  WaitingTimers& waiting;
  const crypto::PayloadCipher* const cipher;
  Step step;
  Occurrences occurrences{now_us, cipher};
  std::map<QueueName, QueueState> states = {};
  std::int64_t held = 0;
  bool lacks_key = false;

  DueTimers run() {
    // Resume the search for due timers at `now_us` at the latest. The saved position can be later if the
    // clock was set back, and would then skip timers.
    waiting.others_from_us = waiting.queues.empty() ? 0 : std::min(waiting.others_from_us, now_us);
    for (auto at = waiting.queues.begin(); at != waiting.queues.end() && !step.full();) {
      const bool has_room = state_of(rows.read(), at->first).room > 0;
      at = has_room && !scan(at->second, &at->first) ? waiting.queues.erase(at) : std::next(at);
    }
    scan(waiting.others_from_us, nullptr);
    return {.tenants = step.take().tenants, .held = held, .lacks_key = lacks_key};
  }

  QueueState& state_of(const store::View& view, const QueueName& name) {
    const auto [at, fresh] = states.try_emplace(name);
    if (!fresh) return at->second;
    const auto backlog = store::bounded_backlog(view, name.first, name.second);
    return at->second = {.is_held = query::may_lack_erasures(view, name.first, name.second, restored_at),
                         .room = backlog ? backlog->room() : INT64_MAX,
                         .encrypts = machine::is_encrypted(view, name.first, name.second)};
  }

  // Adds to `step` the due timers of the queue `only` or, if that is null, of all queues that are not listed
  // as full. Returns whether it found any. `from_us`, where the search resumes, advances only to the first of
  // them, so that a timer that fails to fire is found again.
  bool scan(std::int64_t& from_us, const QueueName* only) {
    bool found = false;
    query::RowScan timers(rows, store::kTimersDue, {});
    timers.start_at(store::kTimersDue.prefix(from_us));
    timers.run([&](const store::View& view, store::TimerDueKey due) {
      if (due.due > now_us || step.full()) return false;
      if (!found) from_us = due.due;
      QueueName queue{std::move(due.tenant), std::move(due.queue)};
      if (only != nullptr ? queue != *only : waiting.queues.contains(queue)) return true;
      found = true;

      QueueState& state = state_of(view, queue);
      if (state.is_held) {
        ++held;
        return true;
      }
      if (state.room-- <= 0) {
        waiting.queues.try_emplace(queue, from_us);
        return only == nullptr;
      }

      store::TimerKey name{std::move(queue.first), std::move(queue.second), std::move(due.timer)};
      auto row = store::kTimers.get(view, name);
      INVARIANT(row.has_value(), "a timers_due row has no timer");
      if (state.encrypts && !row->encrypted && cipher == nullptr) {
        state.is_held = lacks_key = true;
        ++held;
        return true;
      }

      machine::TimerFireCommand::Timer timer;
      if (row->recurrence && !occurrences.to_timer(name, state.encrypts, *row, timer)) {
        lacks_key = true;
        ++held;
        return true;
      }
      return step.add(std::move(name), *std::move(row), state.encrypts ? cipher : nullptr, std::move(timer));
    });
    return found;
  }
};

}  // namespace

void WaitingTimers::scheduled(std::int64_t due_us) {
  others_from_us = std::min(others_from_us, due_us);
  for (auto& [name, from_us] : queues) from_us = std::min(from_us, due_us);
}

DueTimers due_timers(const store::SharedStore& store, std::int64_t now_us, const TimerSettings& settings,
                     std::uint64_t entry_bytes_max, std::int64_t restored_at, WaitingTimers* waiting,
                     const Bounds& bounds, const crypto::PayloadCipher* cipher) {
  WaitingTimers none;
  DueSearch search{.rows = store,
                   .now_us = now_us,
                   .restored_at = restored_at,
                   .waiting = waiting != nullptr ? *waiting : none,
                   .cipher = cipher,
                   .step = Step(settings, entry_bytes_max, bounds)};
  return search.run();
}

}  // namespace queen::broker
