// Deletes expired KV rows, the rows of deleted queues, old traces, and dead letters beyond their bounds.
#include <deque>

#include "broker/jobs/jobs.h"
#include "machine/apply/apply.h"
#include "query/log_time.h"
#include "query/store_scan.h"
#include "store/schema/tables.h"

namespace queen::broker {
namespace {

// The pause between two commands that delete rows, which leaves most of the write capacity to clients.
constexpr std::int64_t kSweepPauseUs = 5'000;

}  // namespace

Task<void> Sweep::run(Job& job) const {
  const auto has_more = [this](const machine::Outcome& outcome) {
    if (const auto* garbage = std::get_if<machine::GarbageOutcome>(&outcome.body)) return garbage->more;
    if (const auto* traces = std::get_if<machine::TraceExpireOutcome>(&outcome.body)) return traces->more;
    if (!std::holds_alternative<machine::KvSweepCommand>(command)) return false;
    const auto view = context.store.read();
    const auto first = store::kKvExpiry.first(view, {});
    return first && first->expires_at <= machine::safe_time_us(view);
  };

  for (std::int64_t rest_us = interval_us;;) {
    co_await job.rest(rest_us);
    const auto outcome =
        co_await submit_for(job, submit(internal_command(command, context.clock, context.random)));
    rest_us = outcome && has_more(*outcome) ? std::min(kSweepPauseUs, interval_us) : interval_us;
  }
}

// The queues with too many or too old dead letters take turns, one command each. Once each has had a turn and
// one interval has passed, the list is built again, so that a steady flow of dead letters into one queue does
// not delay other queues.
Task<void> trim_dead_letters(const ReplicaContext& context, const Submit& submit, Job& job) {
  const std::int64_t interval_us = context.settings.retention.interval_us;
  std::deque<store::QueueKey> due;
  const auto add_if_due = [&](const store::View& view, store::QueueKey name) {
    const store::Queue* queue = view.find_queue(name.tenant, name.queue);
    if (queue != nullptr &&
        !machine::excess_dead_letters(view, *queue, query::log_time_us(view, context.clock), 1).empty())
      due.push_back(std::move(name));
  };

  while (true) {
    if (due.empty()) co_await job.rest(interval_us);
    due.clear();
    for (query::RowScan queues(context.store, store::kQueues, {}); queues.step(add_if_due);)
      co_await job.rest(0);

    const std::int64_t ends_us = context.clock.mono_us() + interval_us;
    for (std::int64_t first_turns = std::ssize(due); !due.empty(); due.pop_front(), --first_turns) {
      if (first_turns <= 0 && context.clock.mono_us() >= ends_us) break;
      co_await job.rest(kSweepPauseUs);
      auto command =
          internal_command(machine::DeadLetterTrimCommand{due.front().queue}, context.clock, context.random);
      command.tenant = due.front().tenant;
      const auto result = co_await submit_for(job, submit(std::move(command)));
      if (!failure_of(result) && std::get<machine::DeadLetterDeleteOutcome>(result->body).removed > 0)
        due.push_back(due.front());
    }
  }
}

}  // namespace queen::broker
