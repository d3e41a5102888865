#include "broker/moved_tenants.h"

#include <fmt/format.h>

#include "machine/model/tenant_rows.h"

namespace queen::broker {
namespace {

Error tenant_cannot_move(const Settings& settings, const std::string& tenant) {
  return {Errc::invalid,
          fmt::format("QUEEN_TENANT_GROUPS moves tenant {} to another group, but it has data in "
                      "{}: restore the previous value",
                      tenant, settings.directory)};
}

}  // namespace

Status check_moved_tenants(const Settings& settings, const store::View& store, qlog::QueueLogs& logs) {
  for (const std::string& tenant : settings.moved_tenants)
    if (machine::tenant_has_rows(store, tenant)) return tenant_cannot_move(settings, tenant);
  // Only a cluster node leaves entries unapplied. An effect that creates such a row names the tenant.
  if (!settings.raft || settings.moved_tenants.empty()) return {};
  return logs.replay([&settings](const qlog::RecoveredEntry& recovered) -> Status {
    for (const std::string& tenant : settings.moved_tenants)
      if (recovered.entry.find(tenant) != Bytes::npos) return tenant_cannot_move(settings, tenant);
    return {};
  });
}

}  // namespace queen::broker
