#include "machine/model/tenant_rows.h"

#include <algorithm>
#include <array>

#include "store/schema/tables.h"

namespace queen::machine {

std::vector<Bytes> tenant_keys(const store::View& view, store::Keyspace keyspace, std::string_view tenant,
                               std::size_t limit) {
  std::vector<Bytes> keys;
  const auto add = [&](BytesView key, BytesView) {
    if (keys.size() < limit) keys.emplace_back(key);
    return keys.size() < limit;
  };
  if (keyspace == store::Keyspace::erasures) {
    for (const auto stage : store::kErasureStages)
      view.scan(keyspace, store::kErasures.prefix(stage, tenant), {}, add);
  } else {
    view.scan(keyspace, store::kQueues.prefix(tenant), {}, add);
  }
  return keys;
}

bool tenant_has_rows(const store::View& view, std::string_view tenant) {
  using enum store::Keyspace;
  // Every other row of a tenant, except a quota, belongs to a row of one of these.
  constexpr std::array kOwners = {queues,     erasures, kv,        timers,     streams_queries,
                                  eph_config, traces,   sequences, transactors};
  const auto has_row = [&](store::Keyspace one) { return !tenant_keys(view, one, tenant, 1).empty(); };
  const auto has_quota = [&](store::QuotaKind kind) {
    return view.get(quotas, store::kQuotas.key(kind, tenant)).has_value();
  };
  return std::ranges::any_of(kOwners, has_row) || std::ranges::any_of(kQuotaKinds, has_quota);
}

}  // namespace queen::machine
