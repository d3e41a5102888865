#include "broker/query/queries.h"

#include "base/strings.h"
#include "broker/query/store_scan.h"
#include "machine/apply/apply.h"
#include "machine/model/row_lookup.h"

namespace queen::broker {

Task<RequestResult<std::vector<OffsetEntryResponse>>> Queries::offsets(const std::string& tenant,
                                                                       std::span<const OffsetEntry> entries) {
  std::vector<OffsetEntryResponse> out;
  out.reserve(entries.size());
  for (const OffsetEntry& entry : entries) {
    auto response = co_await in_loop(reader_.offset_of(tenant, entry, on_readers_));
    if (!response) co_return response.error();
    out.push_back(*std::move(response));
  }
  co_return out;
}

ChangedEntryResponse Queries::changed_one(const std::string& tenant, const ChangedEntry& entry) {
  ChangedEntryResponse out;
  if (machine::detail::queue_row(store_.read(), tenant, entry.queue) == nullptr) {
    out.error = "UNKNOWN_TOPIC_OR_PARTITION";
    return out;
  }
  std::uint64_t after = 0;  // pids start at 1
  if (!entry.after.empty()) {
    after = to_number<std::uint64_t>(entry.after.substr(1)).value_or(0);
    if (entry.after[0] != 'p' || after == 0) {
      out.error = "BAD_CURSOR";
      return out;
    }
  }
  const auto visit = [&](const store::View& view, Pid pid, const store::Partition& row) {
    if (out.partitions.size() == entry.limit) return false;
    after = pid.value;
    if (entry.since_us && row.last_write_at < *entry.since_us) return true;
    out.partitions.push_back({std::string(view.partition_name(pid)), row.uuid, row.last_offset,
                              static_cast<std::uint64_t>(row.log_start), row.last_write_at, row.created_at});
    return true;
  };
  PartitionScan scan(store_, tenant, entry.queue);
  scan.start_at(Pid{after + 1});
  scan.skip_older_than(entry.since_us);
  scan.run(visit);
  if (out.partitions.size() == entry.limit) out.next = "p" + std::to_string(after);
  return out;
}

ChangedResponse Queries::changed(const std::string& tenant, std::span<const ChangedEntry> entries) {
  ChangedResponse out;
  // Read the safe time first: anything applied during the scan gets a later timestamp.
  out.safe_time_us = machine::safe_time_us(store_.read());
  for (const ChangedEntry& entry : entries) out.entries.push_back(changed_one(tenant, entry));
  return out;
}

Queries::WaitId Queries::on_append(const std::string& tenant, std::vector<std::string> queues,
                                   UniqueFunction<void()> wake) {
  return add_wait({tenant, std::move(queues), std::move(wake)});
}

// For a partition that does not exist yet, it waits for the whole queue.
Queries::WaitId Queries::on_partition_append(const std::string& tenant, std::span<const FetchEntry> entries,
                                             UniqueFunction<void()> wake) {
  Wait wait{tenant, {}, std::move(wake)};
  for (const FetchEntry& entry : entries) {
    const auto view = store_.read();
    if (const auto pid = store::pid_of(view, tenant, entry.queue, entry.partition)) {
      wait.partitions.push_back(*pid);
    } else if (wait.queues.empty() || wait.queues.back() != entry.queue) {
      wait.queues.push_back(entry.queue);
    }
  }
  return add_wait(std::move(wait));
}

Queries::WaitId Queries::add_wait(Wait wait) {
  const MutexLock lock(mutex_);
  const WaitId id = ++last_wait_;
  for (const auto& queue : wait.queues) waits_by_queue_[{wait.tenant, queue}].insert(id);
  for (const Pid pid : wait.partitions) waits_by_partition_.emplace(pid, id);
  waits_.emplace(id, std::move(wait));
  return id;
}

// Returns null if the wait has ended.
UniqueFunction<void()> Queries::take_wait(WaitId id) {
  const MutexLock lock(mutex_);
  const auto found = waits_.extract(id);
  if (found.empty()) return nullptr;
  Wait& wait = found.mapped();
  for (const auto& queue : wait.queues) {
    const auto ids = waits_by_queue_.find({wait.tenant, queue});
    if (ids == waits_by_queue_.end()) continue;
    ids->second.erase(id);
    if (ids->second.empty()) waits_by_queue_.erase(ids);
  }
  for (const Pid pid : wait.partitions) waits_by_partition_.erase({pid, id});
  return std::move(wait.wake);
}

void Queries::wake(const QueueName& name) {
  MutexLock lock(mutex_);
  const auto ids = waits_by_queue_.extract(name);
  lock.unlock();
  if (ids.empty()) return;
  for (const WaitId id : ids.mapped())
    if (auto callback = take_wait(id)) callback();
}

void Queries::wake_partitions(std::span<const qlog::MessageToWrite> records) {
  MutexLock lock(mutex_);
  if (waits_by_partition_.empty()) return;
  std::vector<WaitId> ids;
  for (const qlog::MessageToWrite& record : records)
    for (auto at = waits_by_partition_.lower_bound({record.pid, 0});
         at != waits_by_partition_.end() && at->first == record.pid; at = waits_by_partition_.erase(at))
      ids.push_back(at->second);
  lock.unlock();
  for (const WaitId id : ids)
    if (auto callback = take_wait(id)) callback();
}

void Queries::wake_all() {
  MutexLock lock(mutex_);
  auto waits = std::exchange(waits_, {});
  waits_by_queue_.clear();
  waits_by_partition_.clear();
  lock.unlock();
  for (auto& [id, wait] : waits) wait.wake();
}

}  // namespace queen::broker
