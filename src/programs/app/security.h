// Protects the broker's own listener, and owns the threads and caches that this needs.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "auth/broker_guard.h"
#include "auth/identity_routes.h"
#include "auth/settings.h"
#include "base/clock.h"
#include "base/log.h"
#include "http/server.h"
#include "request/admission.h"

namespace queen::app {

// Must outlive the server. All references must outlive this.
class Security {
 public:
  Security(const auth::Settings& settings, Clock& clock, LogSink& log)
      : settings_(settings), clock_(clock), log_sink_(log) {}

  // Starts to fetch the keys of the OpenID provider, if there is one. Call it once, before the next two.
  void discover_provider(Jobs& jobs);
  auth::OidcProvider* provider() const { return provider_.get(); }  // may be null
  // Adds the identity routes, sets the guard and adds the job that fetches the JWKS. Call at most once.
  void protect(auth::RouteTable& routes, auth::TenantHeader tenant_header, std::string_view server_id,
               Jobs& jobs, auth::NodeRights node_rights);
  // For another listener, after protect(). admit() requires verifies_tokens(); see request::Authenticator.
  bool verifies_tokens() const { return verifier_ != nullptr; }
  Task<RequestResult<request::Admission>> admit(std::string token, auth::Permission permission) const;
  // Returns a warning for /health while a JWKS has no key. Thread-safe after protect().
  std::optional<std::string> jwks_warning() const;
  // Cancels the fetch of the JWKS and releases the requests that wait for it. Call before the server stops.
  void stop();

 private:
  void start_verifier(const auth::JwtSettings& jwt, Jobs& jobs, auth::OidcProvider* of_people);

  const auth::Settings& settings_;
  Clock& clock_;
  LogSink& log_sink_;
  std::unique_ptr<auth::Jwks> jwks_;
  std::unique_ptr<auth::OidcProvider> provider_;
  std::unique_ptr<auth::TokenVerifier> verifier_;
};

}  // namespace queen::app
