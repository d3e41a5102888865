// Deletes expired KV rows, the rows of deleted queues, and old traces.
#include "broker/jobs/jobs.h"
#include "machine/apply/apply.h"
#include "store/schema/tables.h"

namespace queen::broker {

Task<void> Sweep::run(Job& job) const {
  constexpr std::int64_t kPauseUs = 5'000;  // leaves most of the pipeline to clients
  const auto has_more = [this](const machine::Outcome& outcome) {
    if (const auto* garbage = std::get_if<machine::GarbageOutcome>(&outcome.body)) return garbage->more;
    if (const auto* traces = std::get_if<machine::TraceExpireOutcome>(&outcome.body)) return traces->more;
    if (!std::holds_alternative<machine::KvSweepCommand>(command)) return false;
    const auto view = node.store.read();
    const auto first = store::kKvExpiry.first(view, {});
    return first && first->expires_at <= machine::safe_time_us(view);
  };
  for (std::int64_t rest_us = interval_us;;) {
    co_await job.rest(rest_us);
    const auto outcome = co_await submit_for(job, submit(internal_command(command, node.clock, node.random)));
    rest_us = outcome && has_more(*outcome) ? std::min(kPauseUs, interval_us) : interval_us;
  }
}

}  // namespace queen::broker
