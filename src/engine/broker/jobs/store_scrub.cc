#include "broker/jobs/store_scrub.h"

#include <algorithm>

namespace queen::broker {
namespace {

// The store's checksums are verified in this many small batches per second, which spreads the work evenly at
// low rates.
constexpr std::uint64_t kStepsPerSecond = 10;

}  // namespace

Task<void> StoreScrub::run(Job& job) {
  const std::int64_t every_us = context.settings.scrub_every_us;
  const std::uint64_t rows_per_s = context.settings.scrub_rows_per_s;
  if (every_us == 0) co_return;

  Logger log = context.log;
  const std::size_t step_rows =
      std::clamp<std::uint64_t>(rows_per_s / kStepsPerSecond, 1, context.settings.bounds.scrub_rows);
  store::Scrub scrub(context.store, context.checkpoint);
  auto rest_us = static_cast<std::int64_t>(context.random.next() % static_cast<std::uint64_t>(every_us));

  while (true) {
    co_await job.rest(rest_us);
    const std::int64_t began_us = job.clock().mono_us();
    std::uint64_t rows = 0;
    auto step = scrub.step(step_rows);
    for (; step && !step->pass_done; step = scrub.step(step_rows)) {
      rows += step->rows;
      co_await job.rest(static_cast<std::int64_t>(step->rows * kSecondUs / rows_per_s));
    }

    const std::int64_t took_us = job.clock().mono_us() - began_us;
    rest_us = step ? every_us - took_us : every_us;
    if (step) {
      log.info("store_scrubbed", {{"tables", store::kKeyspaces.size()},
                                  {"rows", rows + step->rows},
                                  {"seconds", took_us / kSecondUs}});
      continue;
    }

    if (step.error().code == Errc::corrupt) co_return damaged(step.error());
    // The checkpoint file could not be read. Only warn: if the error persists, the next checkpoint reports
    // it.
    log.warn("store_scrub_failed", {{"reason", step.error().what}});
    job.fail(step.error().what);
  }
}

}  // namespace queen::broker
