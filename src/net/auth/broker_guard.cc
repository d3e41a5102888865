#include "auth/broker_guard.h"

#include <algorithm>
#include <boost/unordered/unordered_flat_map.hpp>

#include "auth/bearer.h"
#include "auth/identity_routes.h"
#include "base/ids.h"
#include "base/text.h"

namespace queen::auth {
namespace {

// The challenges are those of RFC 6750, section 3.
http::Verdict reject_with_challenge(int status, std::string_view text, std::string challenge) {
  http::Response response{.status = status, .body = R"({"error":)" + json_string(text) + '}'};
  response.headers.emplace_back("WWW-Authenticate", std::move(challenge));
  return {.rejection = std::move(response)};
}

http::Verdict reject_with_error(const RequestError& error) {
  http::Response response{
      .status = http_status(error.code),
      .body = fmt::format(R"({{"error":{},"code":"{}"}})", json_string(error.error), error.code)};
  if (const int seconds = retry_after_seconds(error.code))
    response.headers.emplace_back("Retry-After", std::to_string(seconds));
  return {.rejection = std::move(response)};
}

class BrokerGuard {
 public:
  BrokerGuard(BrokerGuardParts parts, AuditLog audit_log)
      : parts_(std::move(parts)), audit_log_(std::move(audit_log)) {
    for (const RouteAccess& route : parts_.routes)
      routes_.emplace(std::pair{route.method, route.pattern}, route.permission);
  }

  http::Verdict operator()(http::Request& head, bool retried) const {
    const Permission route = permission_of(head);
    const bool asks_about_token = head.route == kAccessRoute && !bearer_credential(head.headers).empty();
    const bool open = parts_.verifier == nullptr ||
                      (!asks_about_token && (route.access == Access::open || is_skipped(head.path)));
    http::Verdict verdict = open ? http::Verdict() : authorize(head, route, retried);
    const bool reads = head.method == http::Method::get || head.method == http::Method::head;
    if (route.audited() && !verdict.wait && (verdict.rejection || !reads))
      verdict.filter =
          audit_log_.call(head, head.principal ? "token:" + head.principal->subject : "anonymous");
    return verdict;
  }

 private:
  Permission permission_of(const http::Request& head) const {
    if (head.route.empty()) return {Access::read_write, Scope::read, Operation::read};  // gets 404
    const auto found = routes_.find(std::pair{head.method, head.route});
    return found != routes_.end() ? found->second
                                  : Permission{Access::admin, Scope::node, Operation::configure};
  }

  // The router neither decodes literal segments nor resolves dot segments, so a path below a skipped prefix
  // cannot reach a route outside it.
  bool is_skipped(std::string_view path) const {
    return std::ranges::any_of(parts_.skip_paths, [path](const std::string& item) {
      return item.size() > 1 && item.ends_with('/') ? path.starts_with(item) : path == item;
    });
  }

  http::Verdict authorize(http::Request& head, const Permission& route, bool retried) const {
    const std::string_view token = bearer_credential(head.headers);
    if (token.empty()) return reject_with_challenge(401, "Authentication required", "Bearer");
    const auto verified = parts_.verifier->verify(token, head.headers.long_credential());
    if (!verified && verified.error().code == Errc::not_found) {
      Jwks* keys = &parts_.verifier->keys_for(token);
      if (!retried) return {.wait = std::bind_front(&Jwks::refresh, keys)};
      if (keys->is_unavailable()) return reject_with_error({ErrorCode::unavailable, kKeysUnavailable});
    }
    if (!verified)
      return reject_with_challenge(401, verified.error().what, R"(Bearer error="invalid_token")");
    head.principal = *verified;
    const Identity& identity = **verified;
    if (!identity.roles.allow(route.access) || (route.scope == Scope::node && !identity.tenant.empty()))
      return reject_with_challenge(403, "Insufficient permissions", R"(Bearer error="insufficient_scope")");
    return route.scope == Scope::node ? check_node_grants(head, route, identity, retried) : http::Verdict();
  }

  // Metrics, backups and the like cover every queue. Grants on those of a tenant are checked by `api`.
  http::Verdict check_node_grants(const http::Request& head, const Permission& route,
                                  const Identity& identity, bool retried) const {
    const bool is_operator = std::ranges::count(parts_.operators, identity.subject) > 0;
    const std::optional<Rights> rights =
        is_operator ? identity.rights : parts_.node_rights.find(identity, retried);
    if (!rights && !retried) return {.wait = std::bind_front(parts_.node_rights.fetch, identity.subject)};
    if (!rights)
      return reject_with_error({ErrorCode::unavailable,
                                "the access rules of the default tenant cannot be read; retry, or use the "
                                "token of a subject in JWT_OPERATOR_SUBJECTS"});
    Decision decision(*rights);
    decision.require(route.access == Access::read_only ? Action::read : Action::manage, Resource::cluster());
    if (!decision.refusal()) return {};
    audit_log_.refusal(kDefaultTenant, identity.actor(), head.peer_address, head.route,
                       decision.refusal()->error);
    return reject_with_error(*decision.refusal());
  }

  BrokerGuardParts parts_;
  AuditLog audit_log_;
  boost::unordered_flat_map<std::pair<http::Method, std::string_view>, Permission> routes_;
};

}  // namespace

http::Guard make_broker_guard(BrokerGuardParts parts, AuditLog audit_log) {
  return BrokerGuard(std::move(parts), std::move(audit_log));
}

}  // namespace queen::auth
