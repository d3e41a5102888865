#include "query/partition_lookup.h"

#include "machine/model/row_lookup.h"
#include "query/store_scan.h"

namespace queen::query {

std::optional<Pid> find_partition(const store::SharedStore& store, const std::string& tenant,
                                  std::string_view text) {
  const auto is_own = [&tenant](const store::View& view, Pid pid) {
    return machine::detail::tenants_queue_of(view, tenant, pid) != nullptr;
  };

  const auto uuid = Uuid::parse(text);
  if (!uuid) {
    const auto pid = parse_pid(text);
    return pid && is_own(store.read(), *pid) ? pid : std::nullopt;
  }

  std::optional<Pid> found;
  PartitionScan(store).run([&](const store::View& view, Pid pid, const store::Partition& partition) {
    if (partition.uuid == *uuid && is_own(view, pid)) found = pid;
    return !found;
  });
  return found;
}

}  // namespace queen::query
