// Login, logout and password changes.
#include "proxy/json_body.h"
#include "proxy/users/cookies.h"
#include "proxy/users/handlers.h"

namespace queen::proxy {
namespace {

using Outcome = LoginThrottle::Outcome;

http::Response ok_with_cookie(const UserRoutes& routes, const http::Request& request,
                              const SessionToken& token) {
  http::Response response = json_response(200, boost::json::object{{"ok", true}});
  response.headers.emplace_back(
      "Set-Cookie", session_cookie(request, routes.context.settings.users, token.text, token.lifetime_s));
  return response;
}

// Returns null for a wrong password and for an unknown email, after the same work.
Task<Result<Ref<User>>> user_with_password(UserRoutes& routes, std::string email, std::string password) {
  // Without this, an old password would work on a node that has not seen the change.
  if (Status current = co_await routes.context.store->catch_up(); !current)
    co_return std::move(current).error();
  const Ref<User> user = routes.context.directory().user_by_email(email);
  std::string hash = user ? user->password_hash : std::string();
  const auto matches = co_await routes.passwords.verify(std::move(hash), std::move(password));
  if (!matches) co_return matches.error();
  co_return *matches ? user : nullptr;
}

Task<tl::expected<Ref<User>, http::Response>> throttled_password_check(UserRoutes& routes,
                                                                       LoginThrottle::Attempt attempt,
                                                                       std::string password) {
  if (const auto wait_us = routes.throttle.begin(attempt))
    co_return tl::unexpected(throttled_response(*wait_us));
  const auto user = co_await user_with_password(routes, attempt.account, std::move(password));
  if (!user) {
    routes.throttle.finish(attempt, Outcome::not_checked);
    co_return tl::unexpected(unavailable_response(user.error()));
  }
  // Above its tenant's rate, the right password counts as a failure, or a tenant could keep the queue full.
  constexpr std::int64_t kRequestsPerLogin = 5;
  const auto wait_s =
      *user ? routes.requests.take((*user)->tenant_id + "/login", kRequestsPerLogin) : std::nullopt;
  routes.throttle.finish(attempt, *user && !wait_s ? Outcome::right_password : Outcome::wrong_password);
  if (wait_s) co_return tl::unexpected(throttled_response(*wait_s * kSecondUs));
  if (!*user) co_return tl::unexpected(error_response(401, "unauthorized", "wrong email or password"));
  co_return *user;
}

}  // namespace

Task<http::Response> log_in(UserRoutes& routes, http::Request request) {
  if (!routes.sessions.can_sign())
    co_return error_response(503, "login_disabled",
                             "login is disabled; set QUEEN_PROXY_JWT_SECRET to the same value on every node");
  JsonBody body(request.body);
  const LoginThrottle::Attempt attempt{request.peer_address, body.email("email")};
  std::string password = body.text("password");
  if (auto error = body.error()) co_return std::move(*error);

  const auto user = co_await throttled_password_check(routes, attempt, std::move(password));
  http::Response response =
      user ? ok_with_cookie(routes, request, routes.sessions.start(**user)) : user.error();
  // Attempts that were not checked cost the sender nothing, so they could flood the log.
  if (user || response.status == 401) routes.context.audit.call(request, "user:" + attempt.account)(response);
  co_return response;
}

Task<http::Response> log_out(UserRoutes& routes, http::Request request) {
  if (session_credential(request, routes.context.settings.users).empty())
    co_return ok_with_cookie(routes, request, {});
  std::string actor;
  http::Response response = co_await routes.context.store->update([&](const Directory&, Changes& changes) {
    if (const auto session = routes.sessions.of_request(request)) {
      User user = *session->user;
      actor = "user:" + user.email;
      record_logout(user, *session, routes.context.clock.wall_us());
      changes.put.emplace_back(std::move(user));
    }
    return ok_with_cookie(routes, request, {});
  });
  if (!actor.empty()) routes.context.audit.call(request, actor)(response);
  co_return response;
}

Task<http::Response> change_own_password(UserRoutes& routes, http::Request request) {
  JsonBody body(request.body);
  std::string current = body.text("current_password"), wanted = body.text("new_password");
  if (auto error = body.error()) co_return std::move(*error);
  if (const Status valid = check_new_password("new_password", wanted); !valid)
    co_return invalid_request(valid.error().what);

  const LoginThrottle::Attempt attempt{request.peer_address, signed_in(request).session.user->email};
  const auto verified = co_await throttled_password_check(routes, attempt, std::move(current));
  if (!verified && verified.error().status == 401)  // a 401 would tell the client that its session has ended
    co_return error_response(403, "forbidden", "current_password is wrong");
  if (!verified) co_return verified.error();
  const auto hash = co_await hash_new_password(routes, request, std::move(wanted));
  if (!hash) co_return hash.error();

  co_return co_await routes.context.store->update([&](const Directory&, Changes& changes) {
    // This fails if the password has changed since it was verified.
    const auto session = routes.sessions.of_request(request);
    if (!session) return session_required_response();
    User user = *session->user;
    user.password_hash = *hash;
    changes.put.emplace_back(user);
    return ok_with_cookie(routes, request, routes.sessions.start(user));
  });
}

Task<tl::expected<std::string, http::Response>> hash_new_password(UserRoutes& routes,
                                                                  const http::Request& request,
                                                                  std::string password) {
  // The throttle limits attempts in progress, so that one tenant cannot fill the queue.
  const LoginThrottle::Attempt attempt{request.peer_address, signed_in(request).session.user->tenant_id};
  if (const auto wait_us = routes.throttle.begin(attempt))
    co_return tl::unexpected(throttled_response(*wait_us));
  auto hash = co_await routes.passwords.hash(std::move(password));
  routes.throttle.finish(attempt, Outcome::not_checked);
  if (!hash) co_return tl::unexpected(unavailable_response(hash.error()));
  co_return std::move(*hash);
}

}  // namespace queen::proxy
