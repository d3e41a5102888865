// Verifies the store's checksums at a limited rate, on the checkpoint thread between checkpoints.
#pragma once

#include <atomic>
#include <functional>

#include "base/async/executor.h"
#include "base/ids.h"
#include "base/log.h"
#include "broker/broker.h"
#include "store/scrub.h"

namespace queen::broker {

// Progress of the store scrub.
struct ScrubStats {
  std::uint64_t passes = 0;          // completed since startup
  std::uint64_t rows = 0;            // verified by the current pass
  std::int64_t last_pass_at_us = 0;  // wall time at its end; 0 = none yet
  std::int64_t last_pass_took_us = 0;
};

class StoreScrub {
 public:
  struct Limits {
    std::int64_t every_us = 0;  // 0 = off
    std::uint64_t rows_per_s = 1;
  };
  // `damaged` runs on the checkpoint executor when a row is corrupt, and must end the process. The references
  // must stay valid until the executor has stopped.
  StoreScrub(const store::SharedStore& store, store::CheckpointFile& file, Executor& checkpoint,
             Limits limits, std::function<void(Error)> damaged, Logger log);

  // The first pass begins after a random fraction of the period, so that nodes do not scrub together.
  void start(Random& random);
  // Thread-safe.
  ScrubStats stats() const;

 private:
  void begin_pass();
  void step();
  void pass_done();

  store::Scrub scrub_;
  Executor& checkpoint_;
  const Limits limits_;
  const std::size_t rows_per_step_;
  const std::function<void(Error)> damaged_;
  Logger log_;
  std::int64_t began_us_ = 0;  // start of the current pass
  std::atomic<std::uint64_t> rows_{0};
  std::atomic<std::uint64_t> passes_{0};
  std::atomic<std::int64_t> last_pass_wall_us_{0};
  std::atomic<std::int64_t> last_pass_took_us_{0};
};

// Verifies the whole store on this thread and logs a report. Errors: corrupt, unavailable.
Status verify_store(const store::SharedStore& store, store::CheckpointFile& file, Clock& clock, Logger log);

// Poisons the store so that it serves no more reads, reports the corrupt row and ends the process.
[[noreturn]] void abort_on_corruption(const store::SharedStore& store, const Error& damage);

}  // namespace queen::broker
