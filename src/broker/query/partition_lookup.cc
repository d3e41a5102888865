#include "broker/query/partition_lookup.h"

#include "broker/query/store_scan.h"
#include "machine/model/row_lookup.h"

namespace queen::broker {
namespace {

std::optional<Pid> by_uuid(const store::SharedStore& store, const std::string& tenant, const Uuid& uuid) {
  std::optional<Pid> found;
  const auto visit = [&](const store::View& view, Pid pid, const store::Partition& partition) {
    if (partition.uuid == uuid && machine::detail::tenants_queue_of(view, tenant, pid) != nullptr)
      found = pid;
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
  return machine::detail::tenants_queue_of(store.read(), tenant, *pid) != nullptr ? pid : std::nullopt;
}

}  // namespace queen::broker
