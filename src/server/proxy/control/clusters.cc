// The routes that read and change existing clusters.
#include "api/names.h"
#include "base/time_units.h"
#include "proxy/control/control.h"

namespace queen::proxy {
namespace {

struct ClusterDetails {
  static constexpr bool kSnakeCase = true;
  std::string id, slug, tenant_id, tenant_slug, tenant_name, broker_tenant_uuid, plan_code;
  AccountStatus status, tenant_status;
  Overrides overrides;
  Limits limits;
  wire::Instant created_at;
};
BOOST_DESCRIBE_STRUCT(ClusterDetails, (),
                      (id, slug, tenant_id, tenant_slug, tenant_name, broker_tenant_uuid, plan_code, status,
                       tenant_status, overrides, limits, created_at))

ClusterDetails details_of(const Account& account) {
  const Cluster& cluster = *account.cluster;
  const Tenant& tenant = *account.tenant;
  return {cluster.id,    cluster.slug,          tenant.id,      tenant.slug,
          tenant.name,   cluster.broker_tenant, cluster.plan,   cluster.status,
          tenant.status, cluster.overrides,     account.limits, cluster.created_at_us};
}

Task<http::Response> list_clusters(Services& proxy, const http::Request& request) {
  const auto plan = request.query_value("plan");
  std::vector<ClusterDetails> clusters;
  for (const auto& account : proxy.context.directory().accounts())
    if (!plan || account->cluster->plan == *plan) clusters.push_back(details_of(*account));
  co_return field_response(200, "clusters", std::move(clusters));
}

Task<http::Response> get_cluster(Services& proxy, const http::Request& request) {
  const auto account = proxy.context.directory().account_by_slug(request.params[0]);
  if (!account) co_return unknown_cluster_response(request.params[0]);
  co_return json_response(200, details_of(*account));
}

// Calls the broker for the cluster that the path names.
Task<http::Response> pass_to_broker(Services& proxy, const http::Request& request, std::string path) {
  const auto account = proxy.context.directory().account_by_slug(request.params[0]);
  if (!account) co_return unknown_cluster_response(request.params[0]);
  if (auto error = check_own_tenant(proxy.context, *account->cluster)) co_return *error;
  if (account->status == AccountStatus::deleting) co_return deleting_response("cluster", request.params[0]);
  co_return co_await call_broker(proxy, account->cluster->broker_tenant, request.method,
                                 path + "?" + request.query, request.body);
}

Task<http::Response> list_queues(Services& proxy, const http::Request& request) {
  return pass_to_broker(proxy, request, "/api/v1/resources/queues");
}

Task<http::Response> configure_queue(Services& proxy, const http::Request& request) {
  return pass_to_broker(proxy, request, "/api/v1/configure");
}

Task<http::Response> edit_cluster(Context& context, std::string id, std::function<void(Cluster&)> edit) {
  co_return co_await context.store->update([&](const Directory& directory, Changes& changes) {
    auto account = directory.account(lower_ascii(id));
    if (!account) account = directory.account_by_slug(id);
    if (!account) return unknown_cluster_response(id);
    Cluster cluster = *account->cluster;
    edit(cluster);
    changes.put.emplace_back(std::move(cluster));
    return field_response(200, "ok", true);
  });
}

Task<http::Response> set_overrides(Services& proxy, const http::Request& request) {
  const auto body = wire::from_json<JsonValue>(request.body, "the body");
  if (!body) co_return invalid_request("the body must be a JSON object or null");
  const auto overrides = parse_overrides(*body);
  if (!overrides) co_return invalid_request(overrides.error().what);
  co_return co_await edit_cluster(proxy.context, request.params[0],
                                  [&](Cluster& cluster) { cluster.overrides = *overrides; });
}

struct ClusterStatusChange {
  static constexpr std::string_view kError =
      "status must be one of active, push_blocked, suspended, deleting";
  static constexpr std::array kFields{wire::field("status").required().error(kError)};
  AccountStatus status;
};
BOOST_DESCRIBE_STRUCT(ClusterStatusChange, (), (status))

Task<http::Response> set_cluster_status(Services& proxy, const http::Request& request,
                                        ClusterStatusChange in) {
  if (in.status == AccountStatus::grace) co_return invalid_request(ClusterStatusChange::kError);
  co_return co_await edit_cluster(proxy.context, request.params[0],
                                  [&](Cluster& cluster) { cluster.status = in.status; });
}

Task<http::Response> list_keys(Services& proxy, const http::Request& request) {
  const auto account = proxy.context.directory().account_by_slug(request.params[0]);
  if (!account) co_return unknown_cluster_response(request.params[0]);
  co_return field_response(200, "keys", key_summaries(proxy, account->cluster->id));
}

Task<http::Response> get_usage(Services& proxy, const http::Request& request) {
  const auto account = proxy.context.directory().account(lower_ascii(request.params[0]));
  if (!account) co_return unknown_cluster_response(request.params[0]);
  const std::int64_t since_us = proxy.context.clock.wall_us() - kHourUs;
  co_return field_response(200, "minutes", proxy.meter.minutes(account->cluster->id, since_us));
}

struct ActivityQuery {
  static constexpr std::array kFields{
      wire::field("slugs").required().range(0, 256).expected("an array of at most 256 strings")};
  std::vector<std::string> slugs;
};
BOOST_DESCRIBE_STRUCT(ActivityQuery, (), (slugs))

struct ClusterActivity {
  static constexpr bool kSnakeCase = true;
  std::string slug;
  bool exists = false;
  std::optional<wire::Instant> last_active_minute{}, first_push_at{}, last_key_use_at{};
  std::optional<std::int64_t> retained_bytes{}, memory_bytes{};
};
BOOST_DESCRIBE_STRUCT(ClusterActivity, (),
                      (slug, exists, last_active_minute, first_push_at, last_key_use_at, retained_bytes,
                       memory_bytes))

Task<ClusterActivity> activity_of(const Services& proxy, const std::string& slug) {
  const auto account = proxy.context.directory().account_by_slug(slug);
  if (!account) co_return ClusterActivity{slug};
  const auto [last_active, first_push, last_key_use] = proxy.meter.activity(account->cluster->id);
  ClusterActivity out{slug, true, last_active, first_push, last_key_use};
  if (const auto quota = co_await proxy.limiter.status(account)) {
    out.retained_bytes = quota->retained_bytes;
    out.memory_bytes = quota->memory_bytes;
  }
  co_return out;
}

Task<http::Response> get_activity(Services& proxy, const http::Request&, ActivityQuery in) {
  std::vector<Task<ClusterActivity>> reads;
  reads.reserve(in.slugs.size());
  for (const std::string& slug : in.slugs) reads.push_back(activity_of(proxy, slug));
  std::vector<ClusterActivity> clusters = co_await when_all(std::move(reads));
  co_return field_response(200, "clusters", std::move(clusters));
}

}  // namespace

std::span<const Route> cluster_routes() {
  using enum http::Method;
  using enum Audience;
  static constexpr Route kRoutes[] = {
      {get, "/api/cp/clusters", control_plane, list_clusters, {.caught_up = true}},
      {get, "/api/cp/clusters/:slug", control_plane, get_cluster, {.caught_up = true}},
      {get, "/api/cp/clusters/:slug/queues", control_plane, list_queues, {.caught_up = true}},
      {get, "/api/cp/clusters/:slug/keys", control_plane, list_keys, {.caught_up = true}},
      {post, "/api/cp/clusters/:slug/configure", control_plane, configure_queue, {.caught_up = true}},
      {put, "/api/cp/clusters/:id/overrides", control_plane, set_overrides},
      {put, "/api/cp/clusters/:id/status", control_plane, with_body<set_cluster_status>},
      {get, "/api/cp/clusters/:id/usage", control_plane, get_usage, {.caught_up = true}},
      {post,
       "/api/cp/activity",
       control_plane,
       with_body<get_activity>,
       {.caught_up = true, .only_reads = true}},
  };
  return kRoutes;
}

http::Response unknown_cluster_response(std::string_view name) {
  http::Response response =
      error_response(ErrorCode::cluster_unknown, "there is no cluster " + api::quoted_excerpt(name));
  response.status = 404;
  return response;
}

http::Response deleting_response(std::string_view kind, std::string_view slug) {
  return error_response(ErrorCode::deleting, fmt::format("{} {} is being deleted", kind, slug));
}

std::optional<http::Response> check_own_tenant(const Context& context, const Cluster& cluster) {
  if (context.settings.separate_tenants && cluster.broker_tenant != kDefaultTenant &&
      cluster.broker_tenant != broker::kProxyTenant)
    return std::nullopt;
  return error_response(
      ErrorCode::system_tenant,
      fmt::format("cluster {} has no broker tenant of its own; see QUEEN_PROXY_TENANT_HEADER", cluster.slug));
}

Task<http::Response> call_broker(Services& proxy, std::string tenant, http::Method method, std::string target,
                                 std::string body) {
  constexpr std::size_t kBodySpareBytes = 64;  // see http::Request::body
  http::Request request;
  request.method = method;
  const std::size_t question = target.find('?');
  request.path = target.substr(0, question);
  if (question != std::string::npos) request.query = target.substr(question + 1);
  request.body = std::move(body);
  request.body.reserve(request.body.size() + kBodySpareBytes);
  request.principal = http::Principal::of_node(std::move(tenant));

  const http::Handler* handler = proxy.broker_routes->match(request);
  if (handler == nullptr)
    co_return error_response(ErrorCode::not_found, "the broker has no route " + request.path);
  co_return co_await callback_result<http::Response>(
      proxy.context.executor, [&](UniqueFunction<void(http::Response)> done) {
        (*handler)(std::move(request), http::Responder::to_callback(std::move(done)));
      });
}

}  // namespace queen::proxy
