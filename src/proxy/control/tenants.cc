// The routes that suspend, purge and delete a tenant.
#include <fmt/format.h>

#include <algorithm>

#include "api/common/names.h"
#include "broker/broker.h"
#include "broker/proxy_tenant.h"
#include "proxy/control/handlers.h"
#include "proxy/control/sinks.h"

namespace queen::proxy::control {
namespace {

constexpr const char* kPurgeTarget = "/api/v1/resources/tenant";
constexpr const char* kDryRunTarget = "/api/v1/resources/tenant?dryRun=true";

struct PurgePass {
  bool found = false;
  std::uint64_t partitionsDeleted = 0;  // named as in the broker's response
};
BOOST_DESCRIBE_STRUCT(PurgePass, (), (found, partitionsDeleted))

Task<OrResponse<PurgePass>> call_purge(Context& context, Ref<Cluster> cluster, const char* target) {
  const http::Response response =
      co_await call_broker(context, cluster->broker_tenant, http::Method::del, target);
  boost::system::error_code ignored;
  const auto pass = boost::json::try_value_to<PurgePass>(boost::json::parse(response.body, ignored));
  if (response.status == 200 && pass) co_return *pass;
  co_return tl::unexpected(error_response(503, "unavailable",
                                          fmt::format("the broker responded {} for cluster {}: {}",
                                                      response.status, cluster->slug, response.body)));
}

http::Response not_deleting_response(const Tenant& tenant) {
  return error_response(
      409, "not_deleting",
      fmt::format("tenant {} is {}; set its status to deleting first", tenant.slug, name_of(tenant.status)));
}

// Checks that the tenant's data may be purged, and waits until every node has either seen its status or
// stopped admitting requests.
Task<std::optional<http::Response>> prepare_purge(Context& context, Ref<Tenant> tenant) {
  if (tenant->status != AccountStatus::deleting) co_return not_deleting_response(*tenant);
  for (const auto& account : context.directory().accounts_of(tenant->id))
    if (auto error = check_own_tenant(context, *account->cluster)) co_return error;
  const std::int64_t wait_us = context.store->staleness_max_us();
  const std::int64_t elapsed_us = context.clock.wall_us() - tenant->status_changed_at_us;
  co_await sleep_for(context.executor, std::min(wait_us, wait_us - elapsed_us));
  co_return std::nullopt;
}

enum class Force : bool { no, yes };

// Makes the status `deleting` final, so that nothing is removed from a tenant that is active again.
Task<http::Response> start_removal(Context& context, std::string tenant_id, Force force) {
  co_return co_await context.store->update([&](const Directory& directory, Changes& changes) {
    const auto found = directory.tenant(tenant_id);
    if (!found || found->removal_started) return http::Response();
    if (found->status != AccountStatus::deleting && force == Force::no) return not_deleting_response(*found);
    Tenant tenant = *found;
    tenant.status = AccountStatus::deleting;
    tenant.removal_started = true;
    changes.put.emplace_back(std::move(tenant));
    return http::Response();
  });
}

Task<std::optional<http::Response>> check_purged(Context& context, Ref<Tenant> tenant) {
  if (auto error = co_await prepare_purge(context, tenant)) co_return error;
  for (const auto& account : context.directory().accounts_of(tenant->id)) {
    const auto pass = co_await call_purge(context, account->cluster, kDryRunTarget);
    if (!pass) co_return pass.error();
    if (pass->found)
      co_return error_response(409, "not_purged",
                               fmt::format("cluster {} still has data; repeat the purge until it is done",
                                           account->cluster->slug));
  }
  co_return std::nullopt;
}

// Returns the tenant's next rows to remove. A row precedes those that it refers to, so that what remains
// after any step is still found through the tenant.
std::vector<DirectoryRow> next_rows_to_remove(const Directory& directory, const std::string& tenant_id) {
  std::vector<DirectoryRow> rows;
  const auto add = [&](const auto& row) {
    if (rows.size() < kRowsPerDeletionStep) rows.emplace_back(*row);
  };
  const auto accounts = directory.accounts_of(tenant_id);
  for (const auto& account : accounts) {
    std::ranges::for_each(directory.keys_of(account->cluster->id), add);
    std::ranges::for_each(directory.members_of(account->cluster->id), add);
  }
  if (!rows.empty()) return rows;
  for (const auto& user : directory.users_of(tenant_id)) {
    std::ranges::for_each(directory.memberships_of(user->id), add);
    add(user);
  }
  for (const auto& account : accounts) add(account->cluster);
  if (const auto tenant = directory.tenant(tenant_id)) add(tenant);
  return rows;
}

Task<http::Response> remove_some_rows(ControlPlane plane, std::string tenant_id) {
  std::vector<std::string> cluster_ids;
  http::Response response =
      co_await plane.context.store->update([&](const Directory& directory, Changes& changes) {
        changes.remove = next_rows_to_remove(directory, tenant_id);
        cluster_ids.clear();
        for (const DirectoryRow& row : changes.remove)
          if (const auto* cluster = std::get_if<Cluster>(&row)) cluster_ids.push_back(cluster->id);
        for (const std::string& id : cluster_ids) changes.other.push_back(remove_sink(id));
        return http::Response();
      });
  if (response.status != 200) co_return response;
  for (const std::string& id : cluster_ids) {
    if (const Status status = co_await plane.meter.remove(id); !status)
      plane.context.log.warn("usage_not_removed", {{"cluster_id", id}, {"error", status.error().what}});
  }
  co_return response;
}

boost::json::array cluster_ids_json(const Directory& directory, const Tenant& tenant, const char* id_field) {
  boost::json::array clusters;
  for (const auto& account : directory.accounts_of(tenant.id))
    clusters.push_back(boost::json::object{{id_field, account->cluster->id},
                                           {"slug", account->cluster->slug},
                                           {"broker_tenant_uuid", account->cluster->broker_tenant}});
  return clusters;
}

http::Response purge_response(bool existed, bool done, const boost::json::array& clusters) {
  return json_response(200,
                       boost::json::object{{"existed", existed}, {"done", done}, {"clusters", clusters}});
}

http::Response deletion_response(bool existed, const boost::json::array& clusters) {
  return json_response(200, boost::json::object{{"existed", existed}, {"clusters", clusters}});
}

}  // namespace

Task<http::Response> set_tenant_status(ControlPlane plane, http::Request request) {
  JsonBody body(request.body);
  const AccountStatus status = body.status("status", {AccountStatus::active, AccountStatus::grace,
                                                      AccountStatus::suspended, AccountStatus::deleting});
  if (auto error = body.error()) co_return *error;
  co_return co_await plane.context.store->update([&](const Directory& directory, Changes& changes) {
    const auto found = directory.tenant_by_slug(request.params[0]);
    if (!found)
      return error_response(404, "not_found", "there is no tenant " + api::quoted_excerpt(request.params[0]));
    if (found->status != status) {
      if (found->removal_started) return deleting_response("tenant", found->slug);
      Tenant tenant = *found;
      tenant.status = status;
      tenant.status_changed_at_us = plane.context.clock.wall_us();
      changes.put.emplace_back(std::move(tenant));
    }
    return json_response(200, boost::json::object{{"ok", true},
                                                  {"tenant_id", found->id},
                                                  {"clusters", cluster_ids_json(directory, *found, "id")}});
  });
}

Task<http::Response> purge_tenant(ControlPlane plane, http::Request request) {
  Context& context = plane.context;
  if (const Status status = co_await context.store->catch_up(); !status)
    co_return unavailable_response(status.error());
  const auto tenant = context.directory().tenant_by_slug(request.params[0]);
  if (!tenant) co_return purge_response(false, true, {});
  if (auto error = co_await prepare_purge(context, tenant)) co_return *error;
  if (auto started = co_await start_removal(context, tenant->id, Force::no); started.status != 200)
    co_return started;

  boost::json::array clusters;
  bool done = true;
  for (const auto& account : context.directory().accounts_of(tenant->id)) {
    std::vector<machine::KvOp> ops{remove_sink(account->cluster->id)};
    if (const auto removed = co_await context.store->kv(std::move(ops)); !removed)
      co_return unavailable_response(removed.error());
    const auto pass = co_await call_purge(context, account->cluster, kPurgeTarget);
    if (!pass) co_return pass.error();
    done = done && !pass->found;
    clusters.push_back(boost::json::object{{"slug", account->cluster->slug},
                                           {"broker_tenant_uuid", account->cluster->broker_tenant},
                                           {"done", !pass->found},
                                           {"partitions_deleted", pass->partitionsDeleted}});
  }
  co_return purge_response(true, done, clusters);
}

Task<http::Response> delete_tenant(ControlPlane plane, http::Request request) {
  Context& context = plane.context;
  const std::string force_text = request.query_value("force").value_or("false");
  if (force_text != "true" && force_text != "false") co_return invalid_request("force must be true or false");
  const Force force{force_text == "true"};
  if (const Status status = co_await context.store->catch_up(); !status)
    co_return unavailable_response(status.error());
  const auto tenant = context.directory().tenant_by_slug(request.params[0]);
  if (!tenant) co_return deletion_response(false, {});
  if (force == Force::no) {
    if (auto error = co_await check_purged(context, tenant)) co_return *error;
  }
  if (auto started = co_await start_removal(context, tenant->id, force); started.status != 200)
    co_return started;

  const boost::json::array clusters = cluster_ids_json(context.directory(), *tenant, "cluster_id");
  while (context.directory().tenant(tenant->id)) {
    if (auto step = co_await remove_some_rows(plane, tenant->id); step.status != 200) co_return step;
  }
  co_return deletion_response(true, clusters);
}

}  // namespace queen::proxy::control
