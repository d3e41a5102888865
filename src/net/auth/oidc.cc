#include "auth/oidc.h"

#include <fmt/ranges.h>

#include <boost/json/parse.hpp>
#include <boost/url/parse.hpp>

#include "auth/json_fields.h"
#include "base/strings.h"
#include "base/time_units.h"
#include "config/address.h"

namespace queen::auth {

Result<std::string> provider_origin(std::string_view url) {
  auto host = jwks_host(std::string(url));
  if (!host) return host;
  if (url.starts_with("http:") && !config::Address{*std::move(host)}.is_loopback())
    return Error{Errc::invalid, "it must use https, except on a loopback address"};
  std::string origin(boost::urls::parse_uri(url)->encoded_origin());
  if (!is_alphanumeric_or(origin, ":/._-[]"))
    return Error{Errc::invalid, "its host is not a name or an address"};
  return origin;
}

std::string discovery_url(const std::string& issuer) {
  return issuer + (issuer.ends_with('/') ? "" : "/") + ".well-known/openid-configuration";
}

Result<ProviderMetadata> parse_provider_metadata(std::string_view json, std::string_view issuer) {
  boost::system::error_code error;
  const boost::json::value parsed = boost::json::parse(json, error);
  const boost::json::object* document = parsed.if_object();
  if (document == nullptr) return Error{Errc::invalid, "the discovery document is not a JSON object"};
  if (const std::string_view named = string_field(*document, "issuer"); named != issuer)
    return Error{Errc::invalid,
                 fmt::format("QUEEN_OIDC_ISSUER must equal the issuer in the discovery document, '{}'",
                             truncate_utf8(named, 256))};
  ProviderMetadata out{std::string(string_field(*document, "jwks_uri")), {}};
  for (const std::string_view field : {"issuer", "token_endpoint", "jwks_uri"}) {
    const auto origin = provider_origin(string_field(*document, field));
    if (!origin)
      return Error{Errc::invalid,
                   fmt::format("the provider's {} is invalid: {}", field, origin.error().what)};
    if (field != "jwks_uri") out.origins += ' ' + *origin;
  }
  return out;
}

OidcProvider::OidcProvider(OidcSettings settings, Jobs& jobs, Clock& clock, const Logger& log)
    : settings_(std::move(settings)),
      log_(log),
      origins_(' ' + provider_origin(settings_.client.issuer).value_or("")),
      keys_(jobs, std::make_unique<ThreadExecutor>("queen-oidc", clock),
            std::bind_front(&OidcProvider::fetch_keys, this), kHourUs,
            log.with_field({"issuer", settings_.client.issuer}), "oidc-keys") {}

std::string OidcProvider::origins() const {
  const MutexLock lock(mutex_);
  return origins_;
}

void OidcProvider::record_sign_in(std::string_view actor, const std::vector<std::string>& roles) const {
  log_.with_target("audit").info("signed_in",
                                 {{"actor", actor}, {"roles", fmt::to_string(fmt::join(roles, ","))}});
}

Result<std::string> OidcProvider::fetch_keys(const std::atomic<bool>& cancelled) {
  const std::string& issuer = settings_.client.issuer;
  const std::string url = discovery_url(issuer);
  const auto document = download_jwks({url, settings_.ca_file}, cancelled);
  if (!document) return Error{Errc::unavailable, url + ": " + document.error().what};
  const auto metadata = parse_provider_metadata(*document, issuer);
  if (!metadata) return metadata.error();
  {
    const MutexLock lock(mutex_);
    origins_ = metadata->origins;
  }
  return download_jwks({metadata->jwks_uri, settings_.ca_file}, cancelled);
}

}  // namespace queen::auth
