// Which rows a tenant has, and which effects remove them when it is purged.
#pragma once

#include "store/schema/tables.h"

namespace queen::machine {

// When a tenant is deleted, the rows of these tables are deleted first, in this order and with one effect
// each, because other rows must go with them. Timers go before queues, because a timer that fires creates its
// queue. KV rows also go before queues, because while a sink's registration exists, deleting a queue writes
// new KV rows (tombstones). Quotas are deleted with an effect each too, but at the end. The effect
// TenantPurge clears every other table of Owner::tenant.
inline constexpr store::TableList<store::kTimers, store::kKv, store::kEphConfig, store::kTransactors,
                                  store::kSequences, store::kErasures, store::kQueues>
    kPurgedFirst{};

// Returns whether any table has a row of the tenant. It ignores the rows of deleted partitions that await
// removal, which name no tenant.
inline bool tenant_has_rows(const store::View& view, std::string_view tenant) {
  return std::ranges::any_of(store::kTables, [&](const store::AnyTable& table) {
    return table.owner == store::Owner::tenant && !table.keys_of_tenant(view, tenant, 1).empty();
  });
}

}  // namespace queen::machine
