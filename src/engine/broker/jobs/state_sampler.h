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

// Limits how long the scan of the store for metrics runs before it pauses.
class TimeSlice {
 public:
  explicit TimeSlice(Job& job) : job_(job) {}

  bool spent() const { return job_.clock().mono_us() - began_us_ >= kMsUs; }
  // Pauses the scan for as long as the pacer of background jobs asks, and then restarts the time that spent()
  // measures.
  Task<void> rest();

 private:
  Job& job_;
  std::int64_t began_us_ = job_.clock().mono_us();
};

// Caches the message counts and consumer lag of large queues, so that an idle replica does not scan them
// again. Any log entry that may change a queue empties the cache.
class IdleCounts {
 public:
  // Call before_apply() and after_apply() around the application of each log entry, on the apply thread.
  void before_apply(const machine::Entry& entry);
  void after_apply() {
    if (changing_) stale_ = true;
  }

  // Returns the cached counts of a queue. If the result is nullopt, count the queue and pass the counts to
  // keep(). Call both only on the sampler's thread.
  std::optional<query::QueueCounts> find(const store::QueueKey& name);
  void keep(const store::QueueKey& name, const query::QueueCounts& counts);

 private:
  bool changing_ = false;
  std::atomic<bool> stale_{false};
  std::map<std::pair<std::string, std::string>, query::QueueCounts> counts_;  // by tenant and queue
};

// Scans the store once, and fills `sample` with the metrics of queues, streams and timers. It takes the read
// lock for a batch of rows at a time, and may block on the log's index.
Task<void> sample_state(const ReplicaContext& context, IdleCounts& idle, StateSample& sample,
                        TimeSlice& slice);

// The job that periodically scans the store for metrics. It pauses often, so a large store makes a scan
// longer instead of using more of a core. Only the leader scans, so that a cluster reports each value once.
class StateSampler {
 public:
  using Pass = std::function<Task<void>(StateSample&, TimeSlice&)>;
  // `pass` scans the store once. `interval_us` is the time between the end of one scan and the start of the
  // next.
  StateSampler(Pass pass, std::int64_t interval_us, std::size_t series_max)
      : pass_(std::move(pass)), interval_us_(interval_us), series_max_(series_max) {}

  Task<void> run(Job& job);
  // Returns the result of the latest scan of the store, or null if none has ended since run() was last
  // called. Thread-safe.
  std::shared_ptr<const StateSample> latest() const;

 private:
  void publish(std::shared_ptr<const StateSample> sample);

  const Pass pass_;
  const std::int64_t interval_us_;
  const std::size_t series_max_;
  mutable Mutex mutex_;
  // The result of the latest scan of the store, shared with the metrics requests that are reading it.
  std::shared_ptr<const StateSample> latest_ GUARDED_BY(mutex_);
};

}  // namespace queen::broker
