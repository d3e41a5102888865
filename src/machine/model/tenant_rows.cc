#include "machine/model/tenant_rows.h"

#include <algorithm>
#include <array>

#include "store/schema/keys.h"

namespace queen::machine {

std::vector<Bytes> tenant_keys(const store::View& view, store::Keyspace keyspace, std::string_view tenant,
                               std::size_t limit) {
  std::vector<Bytes> keys;
  if (limit == 0) return keys;
  const Bytes prefix = store::queues_prefix(tenant);
  view.scan(keyspace, prefix, {}, [&](BytesView key, BytesView) {
    keys.emplace_back(key);
    return keys.size() < limit;
  });
  return keys;
}

bool tenant_has_rows(const store::View& view, std::string_view tenant) {
  using enum store::Keyspace;
  // Every other row of a tenant, except a quota, belongs to a row of one of these.
  constexpr std::array kOwners = {queues, kv, timers, streams_queries, eph_config, traces};
  const auto has_row = [&](store::Keyspace one) { return !tenant_keys(view, one, tenant, 1).empty(); };
  const auto has_quota = [&](store::QuotaKind kind) {
    return view.get(quotas, store::quota_key(kind, tenant)).has_value();
  };
  return std::ranges::any_of(kOwners, has_row) || std::ranges::any_of(kQuotaKinds, has_quota);
}

}  // namespace queen::machine
