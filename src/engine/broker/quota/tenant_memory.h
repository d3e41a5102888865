// The limit of a tenant's account of memory; see held_memory.h.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/ids.h"
#include "broker/proxy_tenant.h"

namespace queen::broker {

// Returns a tenant's memory limit, or 0 if it has none. `bytes_max` is QUEEN_TENANT_MEMORY_MB. The default
// tenant and the proxy's reserved tenant belong to the operator, so only the node's limit applies to them.
inline std::int64_t tenant_memory_limit(std::string_view tenant, std::uint64_t bytes_max) {
  return tenant == kDefaultTenant || tenant == kProxyTenant ? 0 : static_cast<std::int64_t>(bytes_max);
}

}  // namespace queen::broker
