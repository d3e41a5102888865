#include "broker/query/partition_lookup.h"

#include "broker/query/store_scan.h"

namespace queen::broker {
namespace {

bool is_partition_of(const store::View& view, const std::string& tenant, Pid pid) {
  const store::Queue* queue = queue_of_partition(view, pid);
  return queue != nullptr && queue->tenant == tenant;
}

std::optional<Pid> by_uuid(const store::SharedStore& store, const std::string& tenant, const Uuid& uuid) {
  std::optional<Pid> found;
  const auto visit = [&](const store::View& view, Pid pid, const store::Partition& partition) {
    if (partition.uuid == uuid && is_partition_of(view, tenant, pid)) found = pid;
    return !found;
  };
  PartitionScan(store).run(visit);
  return found;
}

}  // namespace

std::optional<Pid> find_partition(const store::SharedStore& store, const std::string& tenant,
                                  std::string_view text) {
  if (const auto uuid = Uuid::parse(text)) return by_uuid(store, tenant, *uuid);
  const auto pid = parse_pid(text);
  if (!pid) return std::nullopt;
  return is_partition_of(store.read(), tenant, *pid) ? pid : std::nullopt;
}

}  // namespace queen::broker
