// Scans the store in the background, so that a scrape only reads the latest result.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <vector>

#include "base/async/executor.h"
#include "base/clock.h"
#include "broker/metrics/state_sample.h"
#include "qlog/queue_logs.h"
#include "store/store.h"

namespace queen::broker {

class StateScan {
 public:
  virtual ~StateScan() = default;
  // Reads one batch of rows under the store's read lock, and may then block on the log index. Returns false
  // when the scan has ended.
  virtual bool step(StateSample& sample) = 0;
};

// Returns the scans of one pass. The arguments must outlive them.
std::vector<std::unique_ptr<StateScan>> make_state_scans(const store::SharedStore& store,
                                                         qlog::QueueLogs& logs, Clock& clock);

// Works in short slices and pauses between them, so that it uses about 2% of one core at most, whatever the
// size of the store. A large store makes a pass longer instead.
//
// latest() is thread-safe. The executor must be stopped before this is destroyed.
class StateSampler {
 public:
  static constexpr std::int64_t kSliceUs = 1'000;
  static constexpr std::int64_t kPausePerWork = 49;
  // A slice that took very long was waiting for the disk or for a core, not working.
  static constexpr std::int64_t kPauseUsMax = 5'000'000;

  struct Parts {
    Executor& executor;
    std::function<std::vector<std::unique_ptr<StateScan>>()> make_scans;
    std::function<bool()> leading;  // only the leader samples, so a cluster reports each value once
  };
  // `interval_us` is the time between the end of a pass and the start of the next.
  StateSampler(Parts parts, std::int64_t interval_us, std::size_t series_max)
      : parts_(std::move(parts)), interval_us_(interval_us), series_max_(series_max) {}

  void start();
  // Returns null on a follower, and on a new leader until its first pass has ended.
  std::shared_ptr<const StateSample> latest() const;

 private:
  void run_slice();
  void publish(std::shared_ptr<const StateSample> sample);

  const Parts parts_;
  const std::int64_t interval_us_;
  const std::size_t series_max_;
  // The pass in progress. Used only on the executor.
  std::shared_ptr<StateSample> sample_;
  std::vector<std::unique_ptr<StateScan>> scans_;  // those that have not ended

  mutable std::mutex mutex_;                   // guards latest_
  std::shared_ptr<const StateSample> latest_;  // shared with the scrapes in progress
};

}  // namespace queen::broker
