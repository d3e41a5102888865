// The handlers behind add_user_routes(). They run on the proxy's executor, after the guard in users.cc.
#pragma once

#include <functional>
#include <string>

#include "proxy/users/throttle.h"
#include "proxy/users/users.h"

namespace queen::proxy {

inline constexpr std::size_t kKeysPerClusterMax = 100, kMembersPerClusterMax = 100;

struct UserRoutes : UserServices {
  explicit UserRoutes(const UserServices& services)
      : UserServices(services),
        throttle(context.settings.users.throttle, context.clock),
        requests(context.clock) {}

  LoginThrottle throttle;
  RequestThrottle requests;
};

// The principal of a request to a route that needs a session.
struct SignedIn final : http::Principal {
  Session session;
  Ref<Account> account;      // only on console routes
  Role role = Role::viewer;  // in `account`
};

inline const SignedIn& signed_in(const http::Request& request) {
  return static_cast<const SignedIn&>(*request.principal);
}

// users.cc
http::Response session_required_response();
http::Response admin_required_response();
http::Response throttled_response(std::int64_t wait_us);
// Counts a request of a signed-in user `cost` times against the rate of the user's tenant. Returns 429 above
// it.
std::optional<http::Response> check_request_rate(UserRoutes& routes, const http::Request& request,
                                                 std::int64_t cost);
// Returns a logger for the details of a console change. Its lines name the sender and the cluster.
Logger audit_log(const UserRoutes& routes, const http::Request& request);
// Like DirectoryStore::update(), but first checks again that the sender is an admin, because the role may
// have been taken away since the guard ran.
Task<http::Response> update_as_admin(UserRoutes& routes, const http::Request& request,
                                     DirectoryStore::Decide decide);

// login.cc
Task<http::Response> log_in(UserRoutes& routes, http::Request request);
Task<http::Response> log_out(UserRoutes& routes, http::Request request);
Task<http::Response> change_own_password(UserRoutes& routes, http::Request request);
// Returns the hash of a password, or the response if the sender has too many being hashed or the node is
// busy.
Task<tl::expected<std::string, http::Response>> hash_new_password(UserRoutes& routes,
                                                                  const http::Request& request,
                                                                  std::string password);

// identity.cc
Task<http::Response> get_identity(UserRoutes& routes, http::Request request);
Task<http::Response> get_access(UserRoutes& routes, http::Request request);
Task<http::Response> get_session_token(UserRoutes& routes, http::Request request);

// overview.cc
Task<http::Response> get_console_overview(UserRoutes& routes, http::Request request);
Task<http::Response> get_console_usage(UserRoutes& routes, http::Request request);

// keys.cc
Task<http::Response> list_console_keys(UserRoutes& routes, http::Request request);
Task<http::Response> create_console_key(UserRoutes& routes, http::Request request);
Task<http::Response> revoke_console_key(UserRoutes& routes, http::Request request);

// members.cc
Task<http::Response> list_members(UserRoutes& routes, http::Request request);
Task<http::Response> set_member(UserRoutes& routes, http::Request request);
Task<http::Response> remove_member(UserRoutes& routes, http::Request request);

}  // namespace queen::proxy
