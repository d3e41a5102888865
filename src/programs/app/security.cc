#include "app/security.h"

namespace queen::app {

void Security::discover_provider(Jobs& jobs) {
  if (settings_.oidc)
    provider_ =
        std::make_unique<auth::OidcProvider>(*settings_.oidc, jobs, clock_, Logger(log_sink_, "auth"));
}

void Security::protect(auth::RouteTable& routes, auth::TenantHeader tenant_header, std::string_view server_id,
                       Jobs& jobs, auth::NodeRights node_rights) {
  const auto authentication = settings_.jwt ? auth::Authentication::on : auth::Authentication::off;
  auth::OidcProvider* of_people =
      settings_.jwt && !settings_.jwt->tokens.claims.group_roles.empty() ? provider() : nullptr;
  auth::add_identity_routes(routes, authentication, tenant_header, server_id, of_people);
  auth::BrokerGuardParts parts{routes.access, {}};
  if (settings_.jwt) {
    start_verifier(*settings_.jwt, jobs, of_people);
    parts.skip_paths = settings_.jwt->skip_paths;
    parts.operators = settings_.jwt->operators;
    parts.verifier = verifier_.get();
    parts.node_rights = std::move(node_rights);
  }
  const auth::AuditLog audit_log(Logger(log_sink_, "audit"), clock_);
  routes.set_guard(auth::with_browser_policy(settings_.browser, audit_log,
                                             auth::make_broker_guard(std::move(parts), audit_log)));
}

void Security::start_verifier(const auth::JwtSettings& jwt, Jobs& jobs, auth::OidcProvider* of_people) {
  if (jwt.jwks) {
    jwks_ = std::make_unique<auth::Jwks>(
        jobs, std::make_unique<ThreadExecutor>("queen-jwks", clock_),
        [location = *jwt.jwks](const std::atomic<bool>& cancelled) {
          return auth::download_jwks(location, cancelled);
        },
        jwt.jwks_refresh_us, Logger(log_sink_, "auth"));
  }
  verifier_ = std::make_unique<auth::TokenVerifier>(jwt.tokens, jwks_.get(), clock_, of_people,
                                                    Logger(log_sink_, "auth"));
}

Task<RequestResult<request::Admission>> Security::admit(std::string token,
                                                        auth::Permission permission) const {
  auto verified = verifier_->verify(token);
  if (!verified && verified.error().code == Errc::not_found) {
    auth::Jwks& keys = verifier_->keys_for(token);
    const std::uint64_t fetches = keys.fetches();
    co_await completion<void>([&](Completer<void> done) { keys.refresh(std::move(done)); });
    verified = verifier_->verify(token);

    // Kafka's clients give up after a refusal, so it needs a set that is newer than the request. The fetch
    // may have failed, or have been skipped because another has just ended.
    if (!verified && verified.error().code == Errc::not_found && keys.fetches() == fetches)
      co_return RequestError{ErrorCode::unavailable, auth::kKeysUnavailable};
  }
  if (!verified) co_return RequestError{ErrorCode::unauthorized, verified.error().what};
  const auth::Identity& identity = **verified;
  // Anyone with an account at the provider has a valid token, so that alone must open nothing.
  if (!identity.roles.any())
    co_return RequestError{ErrorCode::forbidden, "the token has no role, and no group that gives it one"};
  if (!identity.roles.allow(permission.access))
    co_return RequestError{ErrorCode::forbidden, "the roles of the token do not allow this request"};
  if (permission.scope == auth::Scope::node && !identity.tenant.empty())
    co_return RequestError{ErrorCode::forbidden, "a token of one tenant may not inspect the node"};
  request::Admission admission{*verified, identity.actor()};
  if (const auto seconds = identity.lifetime.expires)
    admission.expires_wall_us = static_cast<std::int64_t>(std::min(*seconds * 1e6, 1e18));
  co_return admission;
}

std::optional<std::string> Security::jwks_warning() const {
  if (provider_ && provider_->keys().current()->keys.empty())
    return "the node has no key from QUEEN_OIDC_ISSUER, so people cannot sign in there";
  if (!jwks_ || !jwks_->current()->keys.empty()) return std::nullopt;
  return "the node has no key from JWT_JWKS_URL, so the tokens of that issuer are not accepted";
}

void Security::stop() {
  if (jwks_) jwks_->stop();
  if (provider_) provider_->keys().stop();
}

}  // namespace queen::app
