#include "broker/query/partition_lookup.h"

#include "broker/query/store_scan.h"

namespace queen::broker {
namespace {

// Requires the store's read lock.
bool is_partition_of(const store::Store& store, const std::string& tenant, Pid pid) {
  const store::Queue* queue = queue_of_partition(store, pid);
  return queue != nullptr && queue->tenant == tenant;
}

std::optional<Pid> by_uuid(const store::Store& store, const std::string& tenant, const Uuid& uuid) {
  std::optional<Pid> found;
  const auto visit = [&](Pid pid, const store::Partition& partition) {
    if (partition.uuid == uuid && is_partition_of(store, tenant, pid)) found = pid;
    return !found;
  };
  for (PartitionScan scan(store); scan.step(visit);) {
  }
  return found;
}

}  // namespace

std::optional<Pid> find_partition(const store::Store& store, const std::string& tenant,
                                  std::string_view text) {
  if (const auto uuid = Uuid::parse(text)) return by_uuid(store, tenant, *uuid);
  const auto pid = parse_pid(text);
  if (!pid) return std::nullopt;
  const auto store_lock = store.read_lock();
  return is_partition_of(store, tenant, *pid) ? pid : std::nullopt;
}

}  // namespace queen::broker
