// Scans the store in the background, so that a scrape only reads the latest result.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "base/async/job.h"
#include "base/mutex.h"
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

// Works in short slices, so a large store makes a pass longer instead of using more of a core. Only the
// leader samples, so that a cluster reports each value once.
class StateSampler {
 public:
  using MakeScans = std::function<std::vector<std::unique_ptr<StateScan>>()>;
  // `interval_us` is the time between the end of a pass and the start of the next.
  StateSampler(MakeScans make_scans, std::int64_t interval_us, std::size_t series_max)
      : make_scans_(std::move(make_scans)), interval_us_(interval_us), series_max_(series_max) {}

  Task<void> run(Job& job);
  // Returns null until the first pass of the last run() has ended. Thread-safe.
  std::shared_ptr<const StateSample> latest() const;

 private:
  void publish(std::shared_ptr<const StateSample> sample);

  const MakeScans make_scans_;
  const std::int64_t interval_us_;
  const std::size_t series_max_;
  mutable Mutex mutex_;
  std::shared_ptr<const StateSample> latest_ GUARDED_BY(mutex_);  // shared with the scrapes in progress
};

}  // namespace queen::broker
