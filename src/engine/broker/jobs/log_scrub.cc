// Rereads the log files, so that damage is found before a client meets it.
#include "broker/jobs/jobs.h"

namespace queen::broker {

Task<void> scrub_logs(qlog::QueueLogs& logs, std::uint64_t bytes_per_second, Logger log, Job& job) {
  // The pause between two complete verifications of the log files, so that a small data directory is not
  // reread continuously.
  constexpr std::int64_t kBetweenRoundsUs = 10 * kMinuteUs;
  // The bytes to verify at a time. Small reads avoid bursts of I/O that would delay clients.
  const auto step_bytes = std::clamp<std::uint64_t>(bytes_per_second / 10, 1, 1 << 20);

  if (bytes_per_second == 0) co_return;
  const auto scrub = logs.make_scrub();
  for (std::int64_t rest_us = 100 * kMsUs;; rest_us = kBetweenRoundsUs) {
    const std::int64_t began_us = job.clock().mono_us() + rest_us;
    std::uint64_t bytes = 0, files = 0;
    for (std::int64_t next_us = began_us;;) {
      co_await job.rest_until(next_us);
      next_us = job.clock().mono_us();

      const std::size_t damaged = logs.damaged_files().size();
      const qlog::ScrubStep step = scrub->step(step_bytes);
      if (logs.damaged_files().size() > damaged) job.fail("a log file is damaged; /health lists it");
      bytes += step.bytes;
      files += step.files;
      if (step.round_done) break;

      // Records are read whole, so more than `step_bytes` may have been read. Wait longer in that case, to
      // keep to the rate limit.
      next_us += static_cast<std::int64_t>(std::max(step.bytes, step_bytes) * kSecondUs / bytes_per_second);
    }

    if (files == 0) continue;
    log.info(
        "log_scrub_round",
        {{"files", files}, {"bytes", bytes}, {"seconds", (job.clock().mono_us() - began_us) / kSecondUs}});
  }
}

}  // namespace queen::broker
