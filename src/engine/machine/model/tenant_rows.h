// Which rows a tenant has, and which effects remove them when it is purged.
#pragma once

#include "store/schema/tables.h"

namespace queen::machine {

// The tables from which a deleted tenant's rows are removed first, in this order and one at a time, because
// other rows must go with each. Timers go before queues, because a timer that fires creates its queue. KV
// rows also go before queues, because while a sink is registered in them, deleting a queue writes new KV rows
// (tombstones). Quotas are removed one at a time too, but at the end. TenantPurge clears the tenant's other
// tables in bulk.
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
