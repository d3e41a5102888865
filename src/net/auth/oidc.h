// The OpenID provider at which people sign in (OpenID Connect Core and Discovery 1.0).
//
// The dashboard and queenctl are public clients. They get an ID token from the provider and send it as their
// bearer token, on either listener. A node therefore keeps nothing about a sign-in and sets no cookie, and a
// person's roles are always those of the groups in the token.
#pragma once

#include <boost/describe/class.hpp>

#include "auth/jwks.h"

namespace queen::auth {

// What a client needs to sign in. None of it is secret.
struct OidcClient {
  std::string issuer, client_id;
  std::string scopes = "openid";  // separated by spaces
};
BOOST_DESCRIBE_STRUCT(OidcClient, (), (issuer, client_id, scopes))

struct OidcSettings {
  OidcClient client;
  std::string groups_claim = "groups";
  std::string ca_file;  // empty: the system's CA certificates
};

// Returns the origin of a provider's URL, in a form that is safe in a Content Security Policy. Errors:
// invalid (it is neither https nor http on a loopback address); the text does not repeat the URL.
Result<std::string> provider_origin(std::string_view url);

// Returns the location of an issuer's discovery document.
std::string discovery_url(const std::string& issuer);

struct ProviderMetadata {
  std::string jwks_uri;
  std::string origins;  // of the issuer and of its token endpoint, each after a space
};

// Reads a discovery document. Errors: invalid (it names another issuer, or a URL fails provider_origin()).
Result<ProviderMetadata> parse_provider_metadata(std::string_view json, std::string_view issuer);

// Thread-safe.
class OidcProvider {
 public:
  // Adds a job that fetches the discovery document and the keys. `clock` must outlive this, and `jobs` must
  // outlive keys().stop().
  OidcProvider(OidcSettings settings, Jobs& jobs, Clock& clock, const Logger& log);

  const OidcSettings& settings() const { return settings_; }
  Jwks& keys() { return keys_; }
  // Returns the ProviderMetadata::origins, which the dashboard must reach. Only the issuer's before
  // discovery.
  std::string origins() const;
  // Writes the audit line for an ID token that this node had not seen.
  void record_sign_in(std::string_view actor, const std::vector<std::string>& roles) const;

 private:
  Result<std::string> fetch_keys(const std::atomic<bool>& cancelled);

  const OidcSettings settings_;
  const Logger log_;
  mutable Mutex mutex_;
  std::string origins_ GUARDED_BY(mutex_);
  Jwks keys_;  // last, because its thread uses the other members
};

}  // namespace queen::auth
