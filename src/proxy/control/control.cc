#include "proxy/control/control.h"

#include <fmt/format.h>

#include "api/common/names.h"
#include "auth/audit.h"
#include "auth/bearer.h"
#include "broker/proxy_tenant.h"
#include "proxy/control/handlers.h"

namespace queen::proxy {
namespace {

constexpr std::string_view kActivityRoute = "/api/cp/activity";

struct ControlRoute {
  http::Method method;
  std::string_view pattern;
  control::Handler* handler;
};

constexpr ControlRoute kControlRoutes[] = {
    {http::Method::post, "/api/cp/bootstrap", control::bootstrap},
    {http::Method::post, "/api/cp/provision", control::provision},
    {http::Method::post, "/api/cp/tenants", control::create_tenant},
    {http::Method::put, "/api/cp/tenants/:slug/status", control::set_tenant_status},
    {http::Method::post, "/api/cp/tenants/:slug/purge", control::purge_tenant},
    {http::Method::del, "/api/cp/tenants/:slug", control::delete_tenant},
    {http::Method::get, "/api/cp/clusters", control::list_clusters},
    {http::Method::post, "/api/cp/clusters", control::create_cluster},
    {http::Method::get, "/api/cp/clusters/:slug", control::get_cluster},
    {http::Method::get, "/api/cp/clusters/:slug/queues", control::list_queues},
    {http::Method::get, "/api/cp/clusters/:slug/keys", control::list_keys},
    {http::Method::post, "/api/cp/clusters/:slug/configure", control::configure_queue},
    {http::Method::put, "/api/cp/clusters/:id/overrides", control::set_overrides},
    {http::Method::put, "/api/cp/clusters/:id/status", control::set_cluster_status},
    {http::Method::get, "/api/cp/clusters/:id/usage", control::get_usage},
    {http::Method::post, kActivityRoute, control::get_activity},
    {http::Method::post, "/api/cp/keys", control::create_key},
    {http::Method::del, "/api/cp/keys/:id", control::revoke_key},
    {http::Method::put, "/api/cp/users/:email/password", control::set_password},
    {http::Method::del, "/api/cp/users/:email", control::delete_user},
};

http::Response no_control_route() {
  return error_response(404, "not_found", "no such route");
}

// Reads are audited only when they fail, because monitoring repeats them.
http::ResponseFilter audit_control_call(const Context& context, const http::Request& head,
                                        const std::string& actor) {
  http::ResponseFilter audit = context.audit.call(head, actor);
  if (head.method != http::Method::get && head.route != kActivityRoute) return audit;
  return [audit = std::move(audit)](http::Response& response) mutable {
    if (response.status >= 400) audit(response);
  };
}

}  // namespace

void add_control_routes(http::Routes& routes, ControlPlane plane) {
  for (const ControlRoute& route : kControlRoutes) {
    const auto handle = [plane, route](http::Request request) {
      return route.handler(plane, std::move(request));
    };
    routes.add(route.method, route.pattern, on_executor(plane.context, Sender::control_plane, handle));
  }
  for (int method = 0; method <= static_cast<int>(http::Method::other); ++method)
    routes.add(static_cast<http::Method>(method), "/api/cp/*path",
               [](const http::Request&, http::Responder responder) { responder.send(no_control_route()); });
}

std::optional<http::Response> check_control_token(const Context& context, const http::Request& head) {
  const std::string& token = context.settings.control.token;
  if (token.empty()) return no_control_route();
  if (auth::secrets_equal(head.headers.get("x-queen-cp-token"), token)) return std::nullopt;
  return error_response(401, "unauthorized", "x-queen-cp-token is missing or wrong");
}

http::Verdict guard_control_route(const Context& context, const http::Request& head) {
  http::Verdict verdict{.rejection = check_control_token(context, head), .body_bytes_max = kJsonBodyBytesMax};
  if (context.settings.control.token.empty()) return verdict;
  verdict.filter = audit_control_call(context, head, verdict.rejection ? "anonymous" : "control-plane");
  if (!verdict.rejection && !context.seeded)
    verdict.rejection = error_response(503, "unavailable", "the control plane is starting; retry");
  return verdict;
}

http::Response control::unknown_response(std::string_view kind, std::string_view name) {
  return error_response(404, fmt::format("{}_unknown", kind),
                        fmt::format("there is no {} {}", kind, api::quoted_excerpt(name)));
}

http::Response control::deleting_response(std::string_view kind, std::string_view slug) {
  return error_response(409, "deleting", fmt::format("{} {} is being deleted", kind, slug));
}

std::optional<http::Response> control::check_own_tenant(const Context& context, const Cluster& cluster) {
  if (context.settings.separate_tenants && cluster.broker_tenant != kDefaultTenant &&
      cluster.broker_tenant != broker::kProxyTenant)
    return std::nullopt;
  return error_response(
      409, "system_tenant",
      fmt::format("cluster {} has no broker tenant of its own; see QUEEN_PROXY_TENANT_HEADER", cluster.slug));
}

}  // namespace queen::proxy
