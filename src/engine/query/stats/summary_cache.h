// Keeps the latest counts of each queue, and limits the time that is spent on renewing them.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "base/mutex.h"
#include "base/time_units.h"
#include "query/stats/queue_counter.h"

namespace queen::query {

// Caches the message counts of queues. Counting visits every partition, so a tenant with a million partitions
// cannot be counted on each call. A call counts for a limited time, beginning with the queues whose counts
// are oldest for their size, and returns earlier counts for the others. Nothing runs between calls.
// Thread-safe; calls for one tenant wait for each other.
class SummaryCache {
 public:
  // The most time that one call spends counting messages, apart from finishing its last batch of partitions.
  static constexpr std::int64_t kCallUsMax = 100 * kMsUs;
  // For this many µs between calls, a tenant may spend 1 µs on counting its messages, which is about 2% of
  // one thread.
  static constexpr std::int64_t kIdleUsPerCountingUs = 50;
  // A queue whose cached message counts are older than this, or missing, is counted even if the tenant has
  // used up its budget of time.
  static constexpr std::int64_t kAgeUsMax = 3 * kMinuteUs;

  // The arguments must outlive this object.
  SummaryCache(const store::SharedStore& store, qlog::QueueLogs& logs, Clock& clock)
      : store_(store), clock_(clock), reader_(store, logs) {}

  // Returns the message counts and rates of all the tenant's queues, sorted by name, or only of `queue`. The
  // counts may be minutes old.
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
  // The cached counts of the tenants that have queues and were read within kAgeUsMax. A call in progress
  // shares ownership of its tenant, because another call may remove the tenant from this map.
  std::map<std::string, std::shared_ptr<Tenant>> tenants_ GUARDED_BY(mutex_);
};

}  // namespace queen::query
