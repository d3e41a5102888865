// The routes that read and change existing clusters.
#include <fmt/format.h>

#include "api/common/names.h"
#include "base/text.h"
#include "base/time_units.h"
#include "proxy/control/handlers.h"

namespace queen::proxy::control {
namespace {

constexpr std::size_t kActivitySlugsMax = 256;
// Low enough for arithmetic in microseconds.
constexpr std::int64_t kOverrideRateMax = 1'000'000'000, kOverrideMax = 1'000'000'000'000'000;

Result<Limit> parse_limit(std::string_view name, const boost::json::value& value) {
  const bool is_rate = name.ends_with("_per_sec") || name.ends_with("_burst");
  const std::int64_t min = is_rate ? 1 : 0, max = is_rate ? kOverrideRateMax : kOverrideMax;
  if (value.is_null()) return Limit();
  if (value.is_int64() && value.get_int64() >= min && value.get_int64() <= max)
    return Limit(value.get_int64());
  return Error{Errc::invalid, fmt::format("{} must be an integer from {} to {}, or null", name, min, max)};
}

boost::json::object cluster_json(const Account& account) {
  const Cluster& cluster = *account.cluster;
  return {{"id", cluster.id},
          {"slug", cluster.slug},
          {"tenant_id", cluster.tenant_id},
          {"tenant_slug", account.tenant->slug},
          {"tenant_name", account.tenant->name},
          {"broker_tenant_uuid", cluster.broker_tenant},
          {"plan_code", cluster.plan},
          {"status", name_of(cluster.status)},
          {"tenant_status", name_of(account.tenant->status)},
          {"overrides", boost::json::value_from(cluster.overrides)},
          {"limits", boost::json::value_from(account.limits)},
          {"created_at", json_time(cluster.created_at_us)}};
}

// Calls the broker for the cluster that the path names.
Task<http::Response> pass_to_broker(Context& context, http::Request request, std::string path) {
  if (const Status status = co_await context.store->catch_up(); !status)
    co_return unavailable_response(status.error());
  const auto account = context.directory().account_by_slug(request.params[0]);
  if (!account) co_return unknown_response("cluster", request.params[0]);
  if (auto error = check_own_tenant(context, *account->cluster)) co_return *error;
  if (account->status == AccountStatus::deleting) co_return deleting_response("cluster", request.params[0]);
  co_return co_await call_broker(context, account->cluster->broker_tenant, request.method,
                                 path + "?" + request.query, std::move(request.body));
}

Task<http::Response> edit_cluster(Context& context, std::string id, std::function<void(Cluster&)> edit) {
  co_return co_await context.store->update([&](const Directory& directory, Changes& changes) {
    auto account = directory.account(lower_ascii(id));
    if (!account) account = directory.account_by_slug(id);
    if (!account) return unknown_response("cluster", id);
    Cluster cluster = *account->cluster;
    edit(cluster);
    changes.put.emplace_back(std::move(cluster));
    return json_response(200, boost::json::object{{"ok", true}});
  });
}

boost::json::object activity_json(const std::string& slug, bool exists, const Activity& activity,
                                  const QuotaStatus& quota) {
  return {{"slug", slug},
          {"exists", exists},
          {"last_active_minute", json_time(activity.last_active_minute_us)},
          {"first_push_at", json_time(activity.first_push_us)},
          {"last_key_use_at", json_time(activity.last_key_use_us)},
          {"retained_bytes", boost::json::value_from(quota.retained_bytes)},
          {"memory_bytes", exists ? boost::json::value(quota.memory_bytes) : boost::json::value()}};
}

std::vector<std::string> read_slugs(JsonBody& body) {
  if (const boost::json::value* value = body.find("slugs")) {
    auto slugs = boost::json::try_value_to<std::vector<std::string>>(*value);
    if (slugs && slugs->size() <= kActivitySlugsMax) return std::move(*slugs);
  }
  body.reject("slugs", fmt::format("an array of at most {} strings", kActivitySlugsMax));
  return {};
}

}  // namespace

Result<Overrides> parse_overrides(const boost::json::value& value) {
  Overrides overrides;
  if (value.is_null()) return overrides;
  if (!value.is_object()) return Error{Errc::invalid, "overrides must be a JSON object or null"};
  const boost::json::value known = boost::json::value_from(Limits());
  for (const auto& field : value.get_object()) {
    const std::string name(field.key());
    if (!known.get_object().contains(name))
      return Error{Errc::invalid,
                   fmt::format("unknown limit {}; GET /api/cp/clusters/:slug lists the names under `limits`",
                               api::quoted_excerpt(name))};
    const auto limit = parse_limit(name, field.value());
    if (!limit) return limit.error();
    overrides[name] = *limit;
  }
  return overrides;
}

Task<http::Response> list_clusters(ControlPlane plane, http::Request request) {
  if (const Status status = co_await plane.context.store->catch_up(); !status)
    co_return unavailable_response(status.error());
  const auto plan = request.query_value("plan");
  boost::json::array clusters;
  for (const auto& account : plane.context.directory().accounts())
    if (!plan || account->cluster->plan == *plan) clusters.push_back(cluster_json(*account));
  co_return json_response(200, boost::json::object{{"clusters", std::move(clusters)}});
}

Task<http::Response> get_cluster(ControlPlane plane, http::Request request) {
  if (const Status status = co_await plane.context.store->catch_up(); !status)
    co_return unavailable_response(status.error());
  const auto account = plane.context.directory().account_by_slug(request.params[0]);
  if (!account) co_return unknown_response("cluster", request.params[0]);
  co_return json_response(200, cluster_json(*account));
}

Task<http::Response> list_queues(ControlPlane plane, http::Request request) {
  return pass_to_broker(plane.context, std::move(request), "/api/v1/resources/queues");
}

Task<http::Response> configure_queue(ControlPlane plane, http::Request request) {
  return pass_to_broker(plane.context, std::move(request), "/api/v1/configure");
}

Task<http::Response> set_overrides(ControlPlane plane, http::Request request) {
  boost::system::error_code error;
  const boost::json::value body = boost::json::parse(request.body, error);
  if (error) co_return invalid_request("the body must be a JSON object or null");
  const auto overrides = parse_overrides(body);
  if (!overrides) co_return invalid_request(overrides.error().what);
  co_return co_await edit_cluster(plane.context, request.params[0],
                                  [&](Cluster& cluster) { cluster.overrides = *overrides; });
}

Task<http::Response> set_cluster_status(ControlPlane plane, http::Request request) {
  JsonBody body(request.body);
  const AccountStatus status = body.status("status", {AccountStatus::active, AccountStatus::push_blocked,
                                                      AccountStatus::suspended, AccountStatus::deleting});
  if (auto error = body.error()) co_return *error;
  co_return co_await edit_cluster(plane.context, request.params[0],
                                  [&](Cluster& cluster) { cluster.status = status; });
}

Task<http::Response> list_keys(ControlPlane plane, http::Request request) {
  if (const Status status = co_await plane.context.store->catch_up(); !status)
    co_return unavailable_response(status.error());
  const Directory& directory = plane.context.directory();
  const auto account = directory.account_by_slug(request.params[0]);
  if (!account) co_return unknown_response("cluster", request.params[0]);
  const boost::json::object body{{"keys", json_keys(directory, plane.meter, account->cluster->id)}};
  co_return json_response(200, body);
}

Task<http::Response> get_usage(ControlPlane plane, http::Request request) {
  if (const Status status = co_await plane.context.store->catch_up(); !status)
    co_return unavailable_response(status.error());
  const auto account = plane.context.directory().account(lower_ascii(request.params[0]));
  if (!account) co_return unknown_response("cluster", request.params[0]);
  const auto minutes =
      co_await plane.meter.minutes(account->cluster->id, plane.context.clock.wall_us() - kHourUs);
  if (!minutes) co_return unavailable_response(minutes.error());
  co_return json_response(200, boost::json::object{{"minutes", json_usage(*minutes)}});
}

Task<http::Response> get_activity(ControlPlane plane, http::Request request) {
  JsonBody body(request.body);
  const std::vector<std::string> slugs = read_slugs(body);
  if (auto error = body.error()) co_return *error;
  if (const Status status = co_await plane.context.store->catch_up(); !status)
    co_return unavailable_response(status.error());
  boost::json::array clusters;
  for (const std::string& slug : slugs) {
    const auto account = plane.context.directory().account_by_slug(slug);
    if (!account) {
      clusters.push_back(activity_json(slug, false, {}, {}));
      continue;
    }
    const auto activity = co_await plane.meter.activity(account->cluster->id);
    if (!activity) co_return unavailable_response(activity.error());
    clusters.push_back(activity_json(slug, true, *activity, plane.quotas.status(*account)));
  }
  co_return json_response(200, boost::json::object{{"clusters", std::move(clusters)}});
}

}  // namespace queen::proxy::control
