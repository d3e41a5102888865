// Scans the store in the background, so that a scrape only reads the latest result.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>

#include "base/async/job.h"
#include "base/mutex.h"
#include "broker/metrics/state_sample.h"
#include "broker/replica_context.h"
#include "machine/model/effects.h"
#include "query/resources.h"

namespace queen::broker {

// Limits how long a pass of the sampler runs before it pauses.
class TimeSlice {
 public:
  explicit TimeSlice(Job& job) : job_(job) {}

  bool spent() const { return job_.clock().mono_us() - began_us_ >= kMsUs; }
  // Waits for as long as the pacer asks, and begins the next slice.
  Task<void> rest();

 private:
  Job& job_;
  std::int64_t began_us_ = job_.clock().mono_us();
};

// Caches the counts of large queues, so that an idle replica does not scan them again. Any entry that may
// change a queue empties the cache.
class IdleCounts {
 public:
  // Call both for each entry, on the apply thread.
  void before_apply(const machine::Entry& entry);
  void after_apply() {
    if (changing_) stale_ = true;
  }

  // Call find() and keep() only on the sampler's thread. If find() returns nullopt, count the queue and pass
  // the result to keep().
  std::optional<query::QueueCounts> find(const store::QueueKey& name);
  void keep(const store::QueueKey& name, const query::QueueCounts& counts);

 private:
  bool changing_ = false;
  std::atomic<bool> stale_{false};
  std::map<std::pair<std::string, std::string>, query::QueueCounts> counts_;  // by tenant and queue
};

// Makes one pass over the store. It takes the read lock for a batch of rows at a time, and may block on the
// log index.
Task<void> sample_state(const ReplicaContext& context, IdleCounts& idle, StateSample& sample,
                        TimeSlice& slice);

// Works in short slices, so a large store makes a pass longer instead of using more of a core. Only the
// leader samples, so that a cluster reports each value once.
class StateSampler {
 public:
  using Pass = std::function<Task<void>(StateSample&, TimeSlice&)>;
  // `interval_us` is the time between the end of a pass and the start of the next.
  StateSampler(Pass pass, std::int64_t interval_us, std::size_t series_max)
      : pass_(std::move(pass)), interval_us_(interval_us), series_max_(series_max) {}

  Task<void> run(Job& job);
  // Returns null until the first pass of the last run() has ended. Thread-safe.
  std::shared_ptr<const StateSample> latest() const;

 private:
  void publish(std::shared_ptr<const StateSample> sample);

  const Pass pass_;
  const std::int64_t interval_us_;
  const std::size_t series_max_;
  mutable Mutex mutex_;
  std::shared_ptr<const StateSample> latest_ GUARDED_BY(mutex_);  // shared with the scrapes in progress
};

}  // namespace queen::broker
