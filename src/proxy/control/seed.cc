// What a node writes to the directory at startup.
#include "auth/api_keys.h"
#include "base/time_units.h"
#include "proxy/control/control.h"
#include "proxy/control/draft.h"
#include "proxy/control/plans.h"

namespace queen::proxy {
namespace {

constexpr std::int64_t kSeedRetryUs = 200 * kMsUs;

http::Response add_missing_plans(const Directory& directory, Changes& changes) {
  for (Plan& plan : initial_plans())
    if (!directory.plan(plan.code)) changes.put.emplace_back(std::move(plan));
  return {};
}

// The admin is added only together with the tenant, and a revoked key stays revoked, so that a restart does
// not restore access that was taken away.
http::Response add_bootstrap_tenant(const Context& context, Changes& changes,
                                    const std::string& password_hash) {
  const ControlSettings& settings = context.settings.control;
  control::Draft draft(context, changes);
  Tenant wanted_tenant;
  wanted_tenant.slug = wanted_tenant.name = settings.bootstrap_tenant;
  const auto tenant = draft.tenant(wanted_tenant);
  Cluster wanted_cluster;
  wanted_cluster.slug = settings.bootstrap_tenant;
  wanted_cluster.plan = settings.bootstrap_plan;
  const Cluster cluster = draft.cluster(tenant.row, wanted_cluster).row;
  if (tenant.created) {
    User admin;
    admin.email = settings.bootstrap_email;
    admin.password_hash = password_hash;
    const std::string admin_id = draft.user(tenant.row, admin).row.id;
    changes.put.emplace_back(Member{cluster.id, admin_id, Role::admin});
  }
  if (!settings.bootstrap_api_key.empty()) {
    ApiKey key;
    key.name = "bootstrap";
    key.hash = auth::hash_api_key(settings.bootstrap_api_key);
    key.scopes = {Scope::read, Scope::consume, Scope::produce, Scope::admin};
    const auto existing = context.directory().key_by_hash(key.hash);
    if (!existing || existing->cluster_id != cluster.id) draft.key(cluster, key);
  }
  return draft.finish({});
}

Task<http::Response> seed_once(Context& context, Passwords& passwords) {
  const ControlSettings& settings = context.settings.control;
  const http::Response plans = co_await context.store->update(add_missing_plans);
  if (plans.status != 200 || settings.bootstrap_tenant.empty()) co_return plans;
  std::string password_hash;
  if (!settings.bootstrap_password.empty()) {
    auto hashed = co_await passwords.hash(settings.bootstrap_password);
    if (!hashed) co_return unavailable_response(hashed.error());
    password_hash = std::move(*hashed);
  }
  co_return co_await context.store->update([&](const Directory&, Changes& changes) {
    return add_bootstrap_tenant(context, changes, password_hash);
  });
}

}  // namespace

Task<void> seed_directory(Context& context, Passwords& passwords, Signal& stop) {
  for (bool first = true; !stop.is_set(); first = false) {
    const http::Response response = co_await seed_once(context, passwords);
    if (response.status != 503) {
      if (response.status != 200) context.log.error("bootstrap_refused", {{"response", response.body}});
      context.seeded = true;
      co_return;
    }
    if (first) context.log.warn("seeding_delayed", {{"response", response.body}});
    co_await stop.wait_for(kSeedRetryUs);
  }
}

}  // namespace queen::proxy
