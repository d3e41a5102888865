// Tells callers who they are and what they may do, and issues short-lived tokens.
#include "auth/capabilities.h"
#include "proxy/gateway/node_limiter.h"
#include "proxy/gateway/route_classes.h"
#include "proxy/json_body.h"
#include "proxy/users/cookies.h"
#include "proxy/users/handlers.h"

namespace queen::proxy {
namespace {

std::vector<Ref<Account>> accounts_open_to(const Directory& directory, const Session& session) {
  if (session.is_operator) return directory.accounts();
  std::vector<Ref<Account>> accounts;
  for (const Ref<Member>& member : directory.memberships_of(session.user->id))
    if (Ref<Account> account = directory.account(member->cluster_id)) accounts.push_back(std::move(account));
  return accounts;
}

boost::json::array clusters_of_session(const Context& context, const Session& session) {
  boost::json::array clusters;
  for (const Ref<Account>& account : accounts_open_to(context.directory(), session)) {
    const auto role = role_in(context.directory(), session, account->cluster->id);
    if (!role) continue;
    clusters.push_back(boost::json::object{{"id", account->cluster->id},
                                           {"slug", account->cluster->slug},
                                           {"role", name_of(*role)},
                                           {"tenant_slug", account->tenant->slug},
                                           {"tenant_id", account->tenant->id},
                                           {"status", name_of(account->status)},
                                           {"cell_slug", context.settings.control.cell_id}});
  }
  return clusters;
}

auth::Capabilities capabilities_of(const Caller& caller) {
  return {.read = permits(caller, RouteClass::read),
          .push = permits(caller, RouteClass::produce),
          .configure = permits(caller, RouteClass::queue_admin),
          .remove = permits(caller, RouteClass::queue_admin),
          .write_state = permits(caller, RouteClass::state_write),
          .read_nodes = permits(caller, RouteClass::operator_only)};
}

}  // namespace

Task<http::Response> get_identity(UserRoutes& routes, http::Request request) {
  const Context& context = routes.context;
  const Session& session = signed_in(request).session;
  boost::json::object body{{"user_id", session.user->id},
                           {"email", session.user->email},
                           {"tenant_slug", nullptr},
                           {"is_operator", session.is_operator},
                           {"operator_enabled", context.settings.users.operator_enabled},
                           {"operator_live", session.is_operator},
                           {"acting_cluster", nullptr},
                           {"clusters", clusters_of_session(context, session)},
                           {"act_cluster_header", "x-queen-act-cluster"},
                           {"role", nullptr},
                           {"cluster", nullptr},
                           {"standalone", false}};
  if (const auto tenant = context.directory().tenant(session.user->tenant_id))
    body["tenant_slug"] = tenant->slug;
  if (const auto caller = resolve_caller(context, routes.sessions, request, /*retried=*/true)) {
    const Cluster& cluster = *caller->account->cluster;
    body["acting_cluster"] = boost::json::object{{"id", cluster.id}, {"slug", cluster.slug}};
    body["role"] = name_of(caller->role);
  }
  co_return json_response(200, body);
}

// A session that addresses none of its clusters has no capabilities. /auth/me lists the clusters.
Task<http::Response> get_access(UserRoutes& routes, http::Request request) {
  using auth::Credential;
  constexpr auto kProxy = auth::Listener::proxy;
  if (session_credential(request, routes.context.settings.users).empty())
    co_return auth::access_response(kProxy, Credential::missing, "", "", {});
  auto caller = resolve_caller(routes.context, routes.sessions, request, /*retried=*/true);
  // The credential may have just been created on another node.
  if (!caller) {
    const Status current = co_await routes.context.store->catch_up();
    if (!current) co_return unavailable_response(current.error());
    caller = resolve_caller(routes.context, routes.sessions, request, /*retried=*/true);
  }
  const std::string tenant = caller ? broker_tenant_of(routes.context.settings, *caller->account) : "";
  if (caller && caller->key)
    co_return auth::access_response(kProxy, Credential::token, caller->key->name, tenant,
                                    capabilities_of(*caller));
  const auto session = routes.sessions.of_request(request);
  if (!session) co_return caller ? session_required_response() : *std::move(caller.error().rejection);
  co_return auth::access_response(kProxy, Credential::session, session->user->email, tenant,
                                  caller ? capabilities_of(*caller) : auth::Capabilities{});
}

Task<http::Response> get_session_token(UserRoutes& routes, http::Request request) {
  const Session& session = signed_in(request).session;
  if (session.from_short_token)
    co_return error_response(403, "forbidden",
                             "a session token cannot be renewed with itself; send the cookie");
  const SessionToken token = routes.sessions.short_token(session);
  co_return json_response(200, boost::json::object{{"token", token.text}, {"expires_in", token.lifetime_s}});
}

}  // namespace queen::proxy
