// Finds the rows of a tenant.
#pragma once

#include <array>
#include <cstddef>
#include <string_view>
#include <vector>

#include "store/schema/keys.h"
#include "store/view.h"

namespace queen::machine {

inline constexpr std::array kQuotaKinds = {store::QuotaKind::kv, store::QuotaKind::ephemeral,
                                           store::QuotaKind::streams};

// Returns the tenant's first `limit` keys in a keyspace whose keys begin with the tenant.
std::vector<Bytes> tenant_keys(const store::View& view, store::Keyspace keyspace, std::string_view tenant,
                               std::size_t limit);

// Does not count what deleted partitions have left for garbage collection, which names no tenant.
bool tenant_has_rows(const store::View& view, std::string_view tenant);

}  // namespace queen::machine
