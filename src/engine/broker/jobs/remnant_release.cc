// The job that ends the wait of remnants. The planner decides which of them end, so this only says when to
// look: as soon as a sink has advanced, and otherwise now and then, for those that have waited too long.
#include <map>

#include "broker/jobs/jobs.h"
#include "machine/model/mirrors.h"
#include "query/log_time.h"
#include "query/store_scan.h"

namespace queen::broker {
namespace {

constexpr std::int64_t kRemnantPollUs = kSecondUs;
constexpr std::int64_t kRemnantExpiryPollUs = 10 * kSecondUs;
constexpr std::int64_t kRemnantStepPauseUs = 5'000;

// The last complete pass over the remnants of a queue.
struct RemnantPass {
  std::int64_t needed_from_us = 0, at_us = 0;
};

// Returns whether every step has succeeded.
Task<bool> release_remnants_of(const ReplicaContext& context, const Submit& submit, Job& job,
                               store::QueueKey name) {
  machine::RemnantReleaseCommand step{.queue = name.queue};
  while (true) {
    auto command = internal_command(step, context.clock, context.random);
    command.tenant = name.tenant;
    const auto result = co_await submit_for(job, submit(std::move(command)));
    if (failure_of(result)) co_return false;
    if (!step.advance(std::get<machine::RemnantReleaseOutcome>(result->body))) co_return true;
    co_await job.rest(kRemnantStepPauseUs);
  }
}

}  // namespace

Task<void> release_remnants(const ReplicaContext& context, const Submit& submit, Job& job) {
  std::map<Bytes, RemnantPass> passes;
  while (true) {
    co_await job.rest(kRemnantPollUs);
    std::vector<std::pair<store::QueueKey, RemnantPass>> waiting;
    const auto add = [&](const store::View& view, const store::QueueKey& name,
                         const store::RemnantTotals& totals) {
      const std::int64_t now_us = query::log_time_us(view, context.clock);
      const auto sink = machine::awaited_sink(view, name.tenant, name.queue, totals.sink_hold, now_us);
      waiting.emplace_back(name, RemnantPass{sink.needs_from_us, now_us});
    };
    for (query::RowScan queues(context.store, store::kRemnantTotals, {}); queues.step(add);)
      co_await job.rest(0);

    const std::map<Bytes, RemnantPass> earlier = std::exchange(passes, {});
    for (const auto& [name, now] : waiting) {
      const Bytes key = store::kRemnantTotals.key(name.tenant, name.queue);
      const auto last = earlier.find(key);
      if (last != earlier.end() && last->second.needed_from_us == now.needed_from_us &&
          now.at_us < last->second.at_us + kRemnantExpiryPollUs) {
        passes.insert(*last);
        continue;
      }
      const bool complete = co_await release_remnants_of(context, submit, job, name);
      if (complete) passes.emplace(key, now);
    }
  }
}

}  // namespace queen::broker
