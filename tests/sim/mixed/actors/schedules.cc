// A schedule that fires every second into a queue of its own, through the faults of the history. The queue
// does not deduplicate, so an occurrence that fired twice would show.
#include "base/strings.h"
#include "base/text.h"
#include "machine/model/schedule.h"
#include "sim/mixed/actors/steps.h"
#include "wire/content.h"

namespace queen::sim::actor {
namespace {

constexpr const char* kScheduleRule = "no occurrence is doubled, or missed without a count";
constexpr const char* kScheduleKey = "tick";

Task<std::optional<machine::TimerOpOutcome>> run_timer_op(Turn turn, machine::TimerOp op) {
  machine::TimersCommand body;
  body.ops.push_back(std::move(op));
  const auto result = co_await submit<machine::TimersOutcome>(turn.client, std::move(body), kTimeoutUs);
  co_return result && result->ok() ? std::optional(result->outcome.ops.at(0)) : std::nullopt;
}

// Returns the occurrence that must follow the message, given the one that had to follow its predecessor.
std::int64_t check_occurrence(const Turn& turn, const query::Message& message, std::int64_t expected_us) {
  const MessageHeaders headers = MessageContent::of(message.payload).headers;
  const auto missed =
      to_number<std::int64_t>(wire::shown_header(headers, machine::kMissedHeader).value_or(""));
  const std::int64_t due_us = expected_us + missed.value_or(0) * kSecondUs;

  const bool is_right = missed && message.transaction_id == machine::occurrence_id(kScheduleKey, due_us) &&
                        wire::shown_header(headers, machine::kDueAtHeader) == iso_micros(due_us) &&
                        message.ts_us >= due_us;
  if (!is_right)
    turn.client.trace().violate(kScheduleRule, "{} came, and {} was next", message.transaction_id,
                                iso_micros(expected_us));
  turn.count(missed > 0 ? MixedEvent::occurrence_after_outage : MixedEvent::occurrence);
  return due_us + kSecondUs;
}

// Returns the queue's messages, or nothing if they cannot be read. Each attempt has a new group.
Task<std::optional<broker::PopResponse>> read_occurrences(Turn turn, std::string queue) {
  for (int tries = 0; tries < 8; ++tries) {
    machine::PopCommand pop = pop_command(turn.client, queue, fmt::format("audit-{}", tries));
    pop.batch = 1'000;
    const auto reply = co_await untracked_pop(turn.client, pop, false);
    if (reply && reply->value) co_return *reply->value;
    co_await turn.client.sleep(kPollUs);
  }
  co_return std::nullopt;
}

}  // namespace

Task<void> use_schedule(Turn turn) {
  if (!turn.model().state().upgraded || !turn.stage.plan.allows_own_queues()) co_return;
  const std::string queue = kScheduledPrefix + turn.client.uuid().str();

  machine::ConfigureCommand options;
  options.queue = queue;
  options.queue_uuid = turn.client.uuid();
  options.integers = {{"dedupWindowSeconds", 0}};
  const auto configured =
      co_await submit<machine::ConfigureOutcome>(turn.client, std::move(options), kTimeoutUs);
  if (!configured || !configured->ok()) co_return;

  machine::TimerOp set{.queue = queue, .key = kScheduleKey, .partition = "Default"};
  set.encrypted = cipher_for(turn) != nullptr;
  set.payload = maybe_encrypt(turn.client, "1", cipher_for(turn));
  set.message_id = turn.client.uuid();
  set.recurrence = turn.rng().chance(50) ? store::Recurrence{.interval_us = kSecondUs}
                                         : store::Recurrence{.cron = "* * * * * *", .zone = "Europe/Oslo"};
  const auto first = co_await run_timer_op(turn, set);

  // A program that starts again sets its schedule again, which must not change its times.
  bool is_certain = first.has_value();
  for (int round = 0; is_certain && round < 3; ++round) {
    co_await turn.client.sleep(turn.rng().between(0, 3 * kSecondUs));
    set.message_id = turn.client.uuid();
    if (turn.rng().chance(30)) is_certain = (co_await run_timer_op(turn, set)).has_value();
  }

  std::optional<machine::TimerOpOutcome> cancelled;
  for (Patience patience(turn.stage); !cancelled && !patience.is_over(); co_await turn.client.sleep(kPollUs))
    cancelled = co_await run_timer_op(
        turn, {.kind = machine::TimerOp::Kind::cancel, .queue = queue, .key = kScheduleKey});
  const auto popped = is_certain && cancelled ? co_await read_occurrences(turn, queue) : std::nullopt;
  if (!popped || popped->parts.empty()) co_return;

  std::int64_t next_us = first.value().deliver_at;
  const broker::PopPart& part = popped->parts.front();
  for (const query::Message& message : part.messages) next_us = check_occurrence(turn, message, next_us);
}

}  // namespace queen::sim::actor
