// Finds queues by their UUID, which the store does not index.
#pragma once

#include <map>

#include "base/mutex.h"
#include "query/store_scan.h"

namespace queen::query {

// Caches the names of queues by UUID. Thread-safe. If a UUID is not cached, it scans the tenant's queues,
// unless no queue has been created since it last scanned them.
class QueueNames {
 public:
  // Returns the name of the queue, which may have been deleted since, or an empty string if the id is
  // unknown.
  std::string find(const store::SharedStore& store, std::string_view tenant, const Uuid& id) {
    const MutexLock lock(mutex_);
    if (std::string name = cached(tenant, id); !name.empty()) return name;

    const std::uint64_t next_id = store.read()->next_id();
    if (std::exchange(next_id_, next_id) != next_id) tenants_.clear();
    if (const auto added = tenants_.try_emplace(std::string(tenant)); added.second)
      each_queue(store, tenant, [&](const store::QueueKey& key, const store::QueueRow& row) {
        added.first->second.emplace(row.uuid, key.queue);
      });
    return cached(tenant, id);
  }

 private:
  std::string cached(std::string_view tenant, const Uuid& id) const REQUIRES(mutex_) {
    const auto names = tenants_.find(tenant);
    return names != tenants_.end() && names->second.contains(id) ? names->second.at(id) : std::string();
  }

  Mutex mutex_;  // taken before the store's lock
  // The store's next_id() before the cache was filled. If it has changed, a queue may have been created
  // since.
  std::uint64_t next_id_ GUARDED_BY(mutex_) = 0;
  std::map<std::string, std::map<Uuid, std::string>, std::less<>> tenants_ GUARDED_BY(mutex_);
};

}  // namespace queen::query
