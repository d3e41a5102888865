// Keeps the latest counts of each queue, and limits the time that is spent on renewing them.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "base/mutex.h"
#include "base/time_units.h"
#include "query/stats/queue_counter.h"

namespace queen::query {

// Counting visits every partition, so a tenant with a million cannot be counted on each call. A call counts
// for a limited time, beginning with the queues whose counts are oldest for their size, and returns earlier
// counts for the others. Nothing runs between calls. Thread-safe; calls for one tenant wait for each other.
class SummaryCache {
 public:
  static constexpr std::int64_t kCallUsMax = 100 * kMsUs;   // of counting in one call, plus one batch
  static constexpr std::int64_t kIdleUsPerCountingUs = 50;  // so a tenant uses 2% of one thread
  // A queue with older counts, or none, is counted even if the tenant has used its share.
  static constexpr std::int64_t kAgeUsMax = 3 * kMinuteUs;

  // The references must outlive it.
  SummaryCache(const store::SharedStore& store, qlog::QueueLogs& logs, Clock& clock)
      : store_(store), clock_(clock), reader_(store, logs) {}

  // As Resources::summaries().
  std::vector<QueueSummaryView> read(const std::string& tenant, const std::optional<std::string>& queue);

 private:
  struct Queue;
  struct Tenant;

  std::vector<QueueSummaryView> list(const std::string& tenant,
                                     const std::optional<std::string>& queue) const;
  std::shared_ptr<Tenant> find_tenant(const std::string& name);
  void count(Tenant& tenant, std::vector<Queue*> queues);

  const store::SharedStore& store_;
  Clock& clock_;
  const Reader reader_;
  Mutex mutex_;
  // Those that have queues and were read within kAgeUsMax. Shared with the calls in progress.
  std::map<std::string, std::shared_ptr<Tenant>> tenants_ GUARDED_BY(mutex_);
};

}  // namespace queen::query
