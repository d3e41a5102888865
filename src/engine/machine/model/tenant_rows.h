// Which rows a tenant has, and which effects remove them when it is purged.
#pragma once

#include "store/schema/tables.h"

namespace queen::machine {

// The tables of Owner::tenant whose rows a purge deletes with an effect each, in this order, because other
// rows must go with them. Timers go before queues, because a timer that fires creates its queue. So does the
// KV, because the registrations of sinks would make a deleted queue leave tombstones. Quotas have an effect
// too, and stay until the end. The effect TenantPurge clears every other table of Owner::tenant.
inline constexpr store::TableList<store::kTimers, store::kKv, store::kEphConfig, store::kTransactors,
                                  store::kSequences, store::kErasures, store::kQueues>
    kPurgedFirst{};

// Does not count what deleted partitions have left for garbage collection, which names no tenant.
inline bool tenant_has_rows(const store::View& view, std::string_view tenant) {
  return std::ranges::any_of(store::kTables, [&](const store::AnyTable& table) {
    return table.owner == store::Owner::tenant && !table.keys_of_tenant(view, tenant, 1).empty();
  });
}

}  // namespace queen::machine
