#include "broker/moved_tenants.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "store/schema/keys.h"

namespace queen::broker {
namespace {

using store::Keyspace;

// Their keys begin with the tenant. All other rows of a tenant, except quotas, belong to a row of one of
// these.
constexpr std::array kTenantKeyspaces = {Keyspace::queues,          Keyspace::kv,         Keyspace::timers,
                                         Keyspace::streams_queries, Keyspace::eph_config, Keyspace::traces};

bool tenant_has_rows(const store::View& store, const std::string& tenant) {
  bool found = false;
  for (const Keyspace keyspace : kTenantKeyspaces)
    store.scan(keyspace, store::queues_prefix(tenant), {}, [&found](BytesView, BytesView) {
      found = true;
      return false;
    });
  store.scan(Keyspace::quotas, {}, {}, [&](BytesView key, BytesView) {
    found = found || key.ends_with(store::queues_prefix(tenant));
    return !found;
  });
  return found;
}

Error tenant_cannot_move(const Settings& settings, const std::string& tenant) {
  return {Errc::invalid,
          fmt::format("QUEEN_TENANT_GROUPS moves tenant {} to another group, but it has data in "
                      "{}: restore the previous value",
                      tenant, settings.directory)};
}

}  // namespace

Status check_moved_tenants(const Settings& settings, const store::View& store, qlog::QueueLogs& logs) {
  for (const std::string& tenant : settings.moved_tenants)
    if (tenant_has_rows(store, tenant)) return tenant_cannot_move(settings, tenant);
  // Only a cluster node leaves entries unapplied. An effect that creates such a row names the tenant.
  if (!settings.raft || settings.moved_tenants.empty()) return {};
  return logs.replay([&settings](const qlog::RecoveredEntry& recovered) -> Status {
    for (const std::string& tenant : settings.moved_tenants)
      if (recovered.entry.find(tenant) != Bytes::npos) return tenant_cannot_move(settings, tenant);
    return {};
  });
}

}  // namespace queen::broker
