// Tells a logged-in user who they are, and issues short-lived tokens.
#include "proxy/gateway/caller.h"
#include "proxy/json_body.h"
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

Task<http::Response> get_session_token(UserRoutes& routes, http::Request request) {
  const Session& session = signed_in(request).session;
  if (session.from_short_token)
    co_return error_response(403, "forbidden",
                             "a session token cannot be renewed with itself; send the cookie");
  const SessionToken token = routes.sessions.short_token(session);
  co_return json_response(200, boost::json::object{{"token", token.text}, {"expires_in", token.lifetime_s}});
}

}  // namespace queen::proxy
