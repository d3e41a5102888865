#include "proxy/users/users.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "auth/capabilities.h"
#include "auth/identity_routes.h"
#include "base/time_units.h"
#include "proxy/gateway/caller.h"
#include "proxy/users/cookies.h"
#include "proxy/users/handlers.h"

namespace queen::proxy {
namespace {

using http::Method;

// Far more than any valid body. Anyone may send a login, and it counts against the listener's body budget.
constexpr std::uint64_t kUserBodyBytesMax = 8 << 10;

enum class Audience : std::uint8_t { anyone, user, member, admin };

struct UserRoute {
  Method method;
  std::string_view pattern;
  Audience audience;
  Task<http::Response> (*handle)(UserRoutes&, http::Request);
  bool needs_service = false;  // it is refused during a suspension
};
constexpr bool kNeedsService = true;

Task<http::Response> get_session_keys(UserRoutes& routes, http::Request) {
  http::Response response;
  response.body = routes.sessions.jwks();
  co_return response;
}

Task<http::Response> get_login_page(UserRoutes&, http::Request) {
  co_return auth::redirect_to_dashboard();
}

constexpr std::array kUserRoutes = {
    UserRoute{Method::get, "/.well-known/jwks.json", Audience::anyone, get_session_keys},
    UserRoute{Method::get, "/auth/login", Audience::anyone, get_login_page},
    UserRoute{Method::post, "/auth/login", Audience::anyone, log_in},
    UserRoute{Method::post, "/auth/logout", Audience::anyone, log_out},
    UserRoute{Method::get, auth::kAccessRoute, Audience::anyone, get_access},
    UserRoute{Method::get, "/auth/me", Audience::user, get_identity},
    UserRoute{Method::get, "/auth/session-token", Audience::user, get_session_token, kNeedsService},
    UserRoute{Method::post, "/auth/password", Audience::user, change_own_password, kNeedsService},
    UserRoute{Method::get, "/api/console/overview", Audience::member, get_console_overview},
    UserRoute{Method::get, "/api/console/usage", Audience::member, get_console_usage, kNeedsService},
    UserRoute{Method::get, "/api/console/keys", Audience::admin, list_console_keys},
    UserRoute{Method::post, "/api/console/keys", Audience::admin, create_console_key, kNeedsService},
    UserRoute{Method::del, "/api/console/keys/:id", Audience::admin, revoke_console_key},
    UserRoute{Method::get, "/api/console/members", Audience::admin, list_members},
    UserRoute{Method::post, "/api/console/members", Audience::admin, set_member, kNeedsService},
    UserRoute{Method::del, "/api/console/members", Audience::admin, remove_member},
};

http::Verdict admit_user(const UserServices& services, http::Request& head, bool retried) {
  auto stale = check_directory_fresh(services.context);
  if (stale && retried) return {.rejection = std::move(stale)};
  auto session = stale ? std::nullopt : services.sessions.of_request(head);
  if (!session && !retried && !session_credential(head, services.context.settings.users).empty()) {
    // The session may have been started on a node whose directory is newer.
    return {.wait = [&store = *services.context.store](UniqueFunction<void()> retry) {
      store.catch_up_then(std::move(retry));
    }};
  }
  if (!session) return {.rejection = session_required_response()};
  auto principal = std::make_shared<SignedIn>();
  principal->subject = "user:" + session->user->email;
  principal->session = std::move(*session);
  head.principal = std::move(principal);
  return {};
}

http::Verdict admit_member(const UserServices& services, http::Request& head, Audience audience,
                           bool retried) {
  auto caller = resolve_caller(services.context, services.sessions, head, retried);
  if (!caller) return std::move(caller).error();
  auto principal = std::make_shared<SignedIn>();
  principal->subject = caller->actor();
  head.principal = principal;
  if (!caller->session)
    return {.rejection = error_response(403, "forbidden", "the console does not accept API keys; log in")};
  if (audience == Audience::admin && caller->role != Role::admin)
    return {.rejection = admin_required_response()};
  principal->session = std::move(*caller->session);
  principal->account = caller->account;
  principal->role = caller->role;
  return {};
}

bool is_under_suspension(const Directory& directory, const SignedIn& sender) {
  if (sender.account) return sender.account->status == AccountStatus::suspended;
  const Ref<Tenant> tenant = directory.tenant(sender.session.user->tenant_id);
  return tenant && tenant->status == AccountStatus::suspended;
}

http::Verdict guard_user_route(UserRoutes& services, http::Request& head, bool retried) {
  const auto route = std::ranges::find_if(kUserRoutes, [&](const UserRoute& one) {
    return one.method == head.method && one.pattern == head.route;
  });
  if (route == kUserRoutes.end()) return {.rejection = error_response(404, "not_found", "no such route")};
  http::Verdict verdict;
  if (route->audience == Audience::user) verdict = admit_user(services, head, retried);
  if (route->audience >= Audience::member) verdict = admit_member(services, head, route->audience, retried);
  if (route->audience != Audience::anyone && !verdict.rejection && !verdict.wait) {
    const bool refused =
        route->needs_service && is_under_suspension(services.context.directory(), signed_in(head));
    verdict.rejection = refused ? cluster_suspended() : check_request_rate(services, head, 1);
  }
  verdict.body_bytes_max = kUserBodyBytesMax;
  // Logins and logouts are logged by their handlers, which know the user.
  if (route->audience != Audience::anyone && head.method != Method::get && !verdict.wait) {
    const std::string actor = head.principal ? head.principal->subject : "anonymous";
    verdict.filter = services.context.audit.call(head, actor);
  }
  return verdict;
}

}  // namespace

http::Response session_required_response() {
  return error_response(401, "unauthorized", "the session is missing, expired or logged out; log in");
}

http::Response admin_required_response() {
  return error_response(403, "forbidden", "this route needs the admin role");
}

http::Response throttled_response(std::int64_t wait_us) {
  const std::int64_t seconds = (wait_us + kSecondUs - 1) / kSecondUs;
  http::Response response =
      error_response(429, "rate_limited", fmt::format("too many attempts; retry in {} s", seconds));
  response.headers.emplace_back("Retry-After", std::to_string(seconds));
  return response;
}

std::optional<http::Response> check_request_rate(UserRoutes& routes, const http::Request& request,
                                                 std::int64_t cost) {
  // Admins have a bucket of their own, so that another member cannot keep them from removing that member.
  const SignedIn& sender = signed_in(request);
  const std::string key = sender.session.user->tenant_id + (sender.role == Role::admin ? "/admin" : "");
  const auto wait_s = routes.requests.take(key, cost);
  return wait_s ? std::optional(throttled_response(*wait_s * kSecondUs)) : std::nullopt;
}

Logger audit_log(const UserRoutes& routes, const http::Request& request) {
  return routes.context.log.with_target("audit")
      .with_field({"actor", signed_in(request).subject})
      .with_field({"cluster", signed_in(request).account->cluster->slug});
}

Task<http::Response> update_as_admin(UserRoutes& routes, const http::Request& request,
                                     DirectoryStore::Decide decide) {
  co_return co_await routes.context.store->update([&](const Directory& directory, Changes& changes) {
    const auto session = routes.sessions.of_request(request);
    if (!session) return session_required_response();
    const auto account = directory.account(signed_in(request).account->cluster->id);
    if (!account || role_in(directory, *session, account->cluster->id) != Role::admin)
      return admin_required_response();
    if (account->status == AccountStatus::deleting)
      return error_response(409, "deleting", "the cluster is being deleted");
    if (account->status == AccountStatus::suspended && request.method != Method::del)
      return cluster_suspended();
    return decide(directory, changes);
  });
}

bool is_user_route(std::string_view pattern) {
  return std::ranges::find(kUserRoutes, pattern, &UserRoute::pattern) != kUserRoutes.end();
}

http::Guard add_user_routes(http::Routes& routes, UserServices services) {
  Context& context = services.context;
  // Shared by the handlers.
  const auto state = std::make_shared<UserRoutes>(services);
  for (const UserRoute& route : kUserRoutes) {
    const Sender sender = route.audience == Audience::anyone ? Sender::stranger : Sender::user;
    routes.add(route.method, route.pattern,
               on_executor(context, sender, [state, handle = route.handle](http::Request request) {
                 return handle(*state, std::move(request));
               }));
  }
  return [state](http::Request& head, bool retried) { return guard_user_route(*state, head, retried); };
}

}  // namespace queen::proxy
