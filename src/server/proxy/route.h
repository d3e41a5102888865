// Declares the routes of the control plane and the console. They act on the directory, not on a broker
// tenant, and their handlers run on the proxy's executor.
#pragma once

#include <span>

#include "proxy/gateway/caller.h"
#include "proxy/gateway/node_limiter.h"
#include "proxy/users/passwords.h"
#include "proxy/users/throttle.h"
#include "wire/json.h"

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::proxy {

struct SinkSupport {
  bool runs_sinks = false;
  const crypto::PayloadCipher* cipher = nullptr;  // null without an encryption key; must outlive the routes
};

// What guards and handlers use. Outlives every request.
struct Services {
  Context& context;
  const Sessions& sessions;
  Meter& meter;
  NodeLimiter& limiter;
  SinkSupport sinks;
  const auth::OidcProvider* provider;                       // null unless people sign in there
  std::shared_ptr<const auth::RouteTable> broker_routes{};  // their guard is not consulted
  Passwords passwords{context.executor};
  Passwords control_passwords{context.executor};  // separate, so that logins cannot fill its queue
  LoginThrottle throttle{context.settings.users.throttle, context.clock};
  RequestThrottle requests{context.clock};
};

// Who may call a route. `member` and `admin` refer to the workspace that the request addresses.
enum class Audience : std::uint8_t { anyone, user, member, admin, control_plane };

struct RouteOptions {
  bool caught_up = false;      // the handler sees every change that was acknowledged before the request
  bool needs_service = false;  // a user is refused during a suspension
  bool needs_sinks = false;    // 404 `s3_unavailable` unless the node runs sinks
  bool only_reads = false;     // audited like a GET
  // What a member who is restricted by rules needs on the workspace. A new key or member has no rules, so the
  // default is what it takes to change rules.
  auth::Action on_workspace = auth::Action::alter;
  std::string_view parameter{};  // of the query, if the handler reads one; a misspelling of it is refused
};

struct Route {
  http::Method method;
  std::string_view pattern;
  Audience audience;
  Task<http::Response> (*handle)(Services& proxy, const http::Request& request);
  RouteOptions options{};

  bool in_workspace() const { return audience == Audience::member || audience == Audience::admin; }
};

std::span<const Route> provisioning_routes();
std::span<const Route> tenant_routes();
std::span<const Route> workspace_routes();
std::span<const Route> key_routes();
std::span<const Route> sink_routes();
std::span<const Route> login_routes();
std::span<const Route> console_routes();

// Checks the route's audience, limits the body and attaches the audit filter. See http::Guard.
http::Verdict guard_route(Services& proxy, const Route& route, http::Request& head, bool retried);
// Decides RouteOptions::on_workspace for a route that is in_workspace(). Returns 403 `scope_denied` or 503.
Task<std::optional<http::Response>> check_rules(Context& context, const Route& route,
                                                const http::Request& request);
// Returns 404 if no token is configured, and 401 unless the request has it in `x-queen-cp-token`.
std::optional<http::Response> check_control_token(const Context& context, const http::Request& head);

// The principal of a request to a route that needs a session.
struct SignedIn final : http::Principal {
  Session session;
  Ref<Account> account;      // only on console routes
  Role role = Role::viewer;  // in `account`
};

inline const SignedIn& signed_in(const http::Request& request) {
  return static_cast<const SignedIn&>(*request.principal);
}

// Counts a request of a signed-in user `cost` times against the rate of the user's tenant. Returns 429 above
// it.
std::optional<http::Response> check_request_rate(Services& proxy, const http::Request& request,
                                                 std::int64_t cost);

template <class T>
using OrResponse = tl::expected<T, http::Response>;

// Returns the hash of a signed-in user's password, unless the sender has too many being hashed or the node is
// busy.
Task<OrResponse<std::string>> hash_new_password(Services& proxy, const http::Request& request,
                                                std::string password);

http::Response session_required_response();
http::Response admin_required_response();
http::Response throttled_response(std::int64_t wait_us);

}  // namespace queen::proxy
