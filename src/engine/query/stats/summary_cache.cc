#include "query/stats/summary_cache.h"

#include <algorithm>
#include <limits>

#include "base/mutex.h"
#include "machine/model/topic.h"
#include "query/state/partition_stats.h"
#include "query/stats/limits.h"
#include "query/store_scan.h"

namespace queen::query {

struct SummaryCache::Queue {
  // Message rates are measured over at least this time. Over a shorter one, a single batch of messages would
  // show as a large rate.
  static constexpr std::int64_t kRateIntervalUsMin = 2 * kSecondUs;

  struct Totals {
    std::int64_t mono_us = 0, pushed = 0, consumed = 0;
  };

  std::string name;
  // The queue's creation time, which reveals that it was deleted and created again.
  std::int64_t created_at = 0;
  std::unique_ptr<QueueCounter> pass{};  // the scan of the queue's partitions that is in progress, if any
  std::optional<QueueCounts> counts{};
  std::int64_t counted_mono_us = 0;
  std::optional<Totals> rates_since{};
  std::optional<QueueRates> rates{};

  bool overdue(std::int64_t now_us) const { return !counts || now_us - counted_mono_us > kAgeUsMax; }

  // Returns how urgently the queue's cached message counts need renewing: their age divided by the number of
  // partitions, so that counting one large queue does not keep many small ones stale.
  double priority(std::int64_t now_us) const {
    if (overdue(now_us)) return std::numeric_limits<double>::infinity();
    return static_cast<double>(now_us - counted_mono_us) / static_cast<double>(counts->partitions + 1);
  }

  void finish_pass(QueueCounts result, std::int64_t now_us) {
    const Totals totals{now_us, result.pushed, result.consumed};
    pass.reset();
    counts = std::move(result);
    counted_mono_us = now_us;

    if (!rates_since) rates_since = totals;
    if (now_us - rates_since->mono_us < kRateIntervalUsMin) return;
    // Converts the change of a message counter to a rate. A negative change counts as 0; the counter
    // `consumed` falls when a group or a partition is deleted.
    const auto per_second = [&](std::int64_t change) {
      return static_cast<double>(std::max<std::int64_t>(change, 0)) * kSecondUs /
             static_cast<double>(now_us - rates_since->mono_us);
    };
    rates = {per_second(totals.pushed - rates_since->pushed),
             per_second(totals.consumed - rates_since->consumed)};
    rates_since = totals;
  }
};

struct SummaryCache::Tenant {
  std::string name;
  // When the tenant's counts were last requested; guarded by SummaryCache::mutex_.
  std::int64_t read_mono_us = 0;
  Mutex mutex;
  std::map<std::string, Queue> queues GUARDED_BY(mutex);
  std::int64_t credit_us GUARDED_BY(mutex) = kCallUsMax, credited_mono_us GUARDED_BY(mutex) = 0;
};

std::vector<QueueSummaryView> SummaryCache::read(const std::string& tenant,
                                                 const std::optional<std::string>& queue) {
  std::vector<QueueSummaryView> views = list(tenant, queue);
  if (views.empty()) return views;

  const std::shared_ptr<Tenant> cached = find_tenant(tenant);
  const MutexLock lock(cached->mutex);
  if (!queue) {
    // Drop deleted queues from the cache by keeping only those in `views`, which lists all of the tenant's
    // queues.
    std::map<std::string, Queue> existing;
    for (const QueueSummaryView& view : views) existing.insert(cached->queues.extract(view.name));
    cached->queues = std::move(existing);
  }

  std::vector<Queue*> queues;
  for (const QueueSummaryView& view : views) {
    Queue& entry = cached->queues[view.name];
    if (entry.name.empty() || entry.created_at != view.row.created_at)
      entry = {.name = view.name, .created_at = view.row.created_at};
    queues.push_back(&entry);
  }

  count(*cached, queues);
  for (std::size_t i = 0; i < views.size(); ++i) {
    views[i].counts = queues[i]->counts;
    views[i].rates = queues[i]->rates;
  }
  return views;
}

std::vector<QueueSummaryView> SummaryCache::list(const std::string& tenant,
                                                 const std::optional<std::string>& queue) const {
  std::vector<QueueSummaryView> views;
  const Bytes prefix = queue ? store::kQueues.key(tenant, *queue) : store::kQueues.prefix(tenant);
  each_row(store_, store::kQueues, prefix,
           [&](const store::View& rows, store::QueueKey name, store::QueueRow row) {
             if (queue && name.queue != *queue) return false;
             QueueSummaryView& view = views.emplace_back();
             view.name = std::move(name.queue);
             view.row = std::move(row);

             const store::QueueCounters counters = counters_of(rows, tenant, view.name);
             if (const auto& paused = view.row.pauses.partitions; !paused.empty())
               view.paused_partition.emplace(rows.partition_name(paused.front().pid));
             if (const auto topic = store::kTopics.get(rows, {tenant, view.name})) {
               view.topic_partitions = topic->partitions;
               view.keyed = topic->keyed;
             }

             view.dead_letters = counters.dead_letters;
             view.retained_bytes = counters.retained_bytes;
             view.dropped = counters.dropped;
             view.last_drop_us = counters.last_drop_us;
             view.removed_dead_letters = counters.removed_dead_letters;
             view.size = bounded_size(rows, tenant, view.name);
             return true;
           });
  return views;
}

std::shared_ptr<SummaryCache::Tenant> SummaryCache::find_tenant(const std::string& name) {
  const std::int64_t now_us = clock_.mono_us();
  const MutexLock lock(mutex_);
  std::erase_if(tenants_, [&](const auto& one) { return now_us - one.second->read_mono_us > kAgeUsMax; });
  std::shared_ptr<Tenant>& tenant = tenants_[name];
  if (!tenant) {
    tenant = std::make_shared<Tenant>();
    tenant->name = name;
  }
  tenant->read_mono_us = now_us;
  return tenant;
}

void SummaryCache::count(Tenant& tenant, std::vector<Queue*> queues) REQUIRES(tenant.mutex) {
  // The time spent on counting a tenant's messages is budgeted. The budget grows between calls, up to
  // kCallUsMax.
  const std::int64_t start_us = clock_.mono_us();
  const std::int64_t earned_us = (start_us - tenant.credited_mono_us) / kIdleUsPerCountingUs;
  const std::int64_t credit_us = std::min(kCallUsMax, tenant.credit_us + earned_us);

  std::ranges::stable_sort(queues, std::greater<>(),
                           [&](const Queue* one) { return one->priority(start_us); });
  std::int64_t now_us = start_us;
  for (Queue* queue : queues) {
    const std::int64_t until_us = start_us + (queue->overdue(start_us) ? kCallUsMax : credit_us);
    if (now_us >= until_us) break;
    if (!queue->pass)
      queue->pass = std::make_unique<QueueCounter>(store_, reader_, clock_, tenant.name, queue->name);
    while (queue->pass && now_us < until_us) {
      auto result = queue->pass->step();
      now_us = clock_.mono_us();
      if (result) queue->finish_pass(*std::move(result), now_us);
    }
  }

  tenant.credit_us = std::max<std::int64_t>(0, credit_us - (now_us - start_us));
  tenant.credited_mono_us = now_us;
}

}  // namespace queen::query
