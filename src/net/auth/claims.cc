#include "auth/claims.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/serialize.hpp>

#include "auth/json_fields.h"
#include "auth/oidc.h"
#include "base/ids.h"
#include "base/time_units.h"
#include "config/user_text.h"

namespace queen::auth {
namespace {

constexpr std::size_t kSubjectBytesMax = 255;  // the limit of OpenID Connect Core, section 2

Error invalid_token(std::string text) {
  return {Errc::invalid, std::move(text)};
}

// A time of another type is an error, or `"exp":"1"` would make a token that never expires.
Result<Lifetime> read_lifetime(const boost::json::object& claims) {
  Lifetime out;
  for (const auto& [name, time] :
       {std::pair{"exp", &out.expires}, {"nbf", &out.not_before}, {"iat", &out.issued}}) {
    const boost::json::value* value = claims.if_contains(name);
    if (value == nullptr) continue;
    if (!value->is_number()) return invalid_token(fmt::format("Token claim {} is not a number", name));
    *time = value->to_number<double>();
  }
  return out;
}

bool is_or_contains(const boost::json::object& claims, std::string_view claim, std::string_view wanted) {
  return string_field(claims, claim) == wanted || list_field_contains(claims, claim, wanted);
}

Status check_issuer_and_audience(const boost::json::object& claims, std::string_view issuer,
                                 std::string_view audience) {
  if (!issuer.empty() && string_field(claims, "iss") != issuer) return invalid_token("Invalid token issuer");
  if (!audience.empty() && !is_or_contains(claims, "aud", audience))
    return invalid_token("Invalid token audience");
  // A recipient that does not find itself in a given `aud` must reject the token (RFC 7519, section 4.1.3).
  if (const boost::json::value* given = claims.if_contains("aud");
      audience.empty() && given != nullptr && !given->is_null())
    return invalid_token(std::string(kAudienceNotSet));
  return {};
}

// RFC 7519 requires a string, but some issuers use the number of the account.
Result<std::string> read_subject(const boost::json::object& claims) {
  const boost::json::value* value = claims.if_contains("sub");
  if (value == nullptr || value->is_null()) return std::string();
  if (value->is_int64()) return std::to_string(value->get_int64());
  if (value->is_uint64()) return std::to_string(value->get_uint64());
  if (!value->is_string()) return invalid_token("Token claim sub must be a string or an integer");
  if (value->get_string().size() > kSubjectBytesMax)
    return invalid_token(fmt::format("Token claim sub is longer than {} bytes", kSubjectBytesMax));
  const std::string_view subject = string_field(claims, "sub");
  if (config::without_padding(subject) != subject)
    return invalid_token("Token claim sub begins or ends with a space or an invisible character");
  return std::string(subject);
}

void set_roles(Identity& identity, const ClaimRules& rules,
               const std::function<bool(const std::string&)>& has) {
  identity.roles = {.read_only = has(rules.read_only),
                    .write_only = has(rules.write_only),
                    .read_write = has(rules.read_write),
                    .admin = has(rules.admin)};
  identity.push_only = !identity.roles.allow(Access::read_write);
  identity.admin = identity.roles.admin;
}

// Returns an empty string if the token may act on any tenant. A missing claim never means that.
Result<std::string> read_tenant(const boost::json::object& claims, const std::string& claim) {
  const std::string_view value = string_field(claims, claim);
  if (claim.empty() || value == "*") return std::string();
  const auto tenant = Uuid::parse(value);
  if (!tenant) return invalid_token(fmt::format("Token claim {} must be a tenant UUID or *", claim));
  return tenant->str();
}

}  // namespace

Status check_lifetime(const Lifetime& lifetime, const ClaimRules& rules, std::int64_t wall_us) {
  const double now = static_cast<double>(wall_us) / kSecondUs;
  const auto skew = static_cast<double>(rules.clock_skew_s);
  if (lifetime.expires && now > *lifetime.expires + skew) return invalid_token("Token has expired");
  if (lifetime.not_before && now + skew < *lifetime.not_before) return invalid_token("Token not yet valid");
  if (lifetime.issued && now + skew < *lifetime.issued) return invalid_token("Token issued in the future");
  return {};
}

Result<Identity> read_claims(const boost::json::object& claims, const ClaimRules& rules,
                             std::int64_t wall_us) {
  const auto lifetime = read_lifetime(claims);
  if (!lifetime) return lifetime.error();
  if (auto current = check_lifetime(*lifetime, rules, wall_us); !current) return std::move(current).error();
  if (auto ours = check_issuer_and_audience(claims, rules.issuer, rules.audience); !ours)
    return std::move(ours).error();
  auto tenant = read_tenant(claims, rules.tenant_claim);
  if (!tenant) return std::move(tenant).error();
  auto subject = read_subject(claims);
  if (!subject) return std::move(subject).error();
  Identity identity;
  if (const boost::json::value* claim = claims.if_contains("grants")) {
    auto grants = Grants::parse(boost::json::serialize(*claim));
    if (!grants) return invalid_token("Token claim " + grants.error().error);
    identity.rights.from(GrantSource::credential) = *std::move(grants);
  }
  identity.subject = *std::move(subject);
  identity.tenant = *std::move(tenant);
  set_roles(identity, rules, [&](const std::string& role) {
    return !role.empty() && (string_field(claims, rules.role_claim) == role ||
                             list_field_contains(claims, rules.roles_claim, role));
  });
  identity.lifetime = *lifetime;
  if (lifetime->expires) {
    constexpr double kLatestUs = 1e18;  // `exp` may be any number
    const double seconds = *lifetime->expires + static_cast<double>(rules.clock_skew_s);
    identity.accepted_until_us = static_cast<std::int64_t>(std::clamp(seconds * kSecondUs, 0.0, kLatestUs));
  }
  return identity;
}

Status check_id_token_parties(const boost::json::object& claims, const OidcSettings& oidc) {
  return check_issuer_and_audience(claims, oidc.client.issuer, oidc.client.client_id);
}

Result<Identity> read_person(const boost::json::object& claims, const ClaimRules& rules,
                             const OidcSettings& oidc, std::int64_t wall_us) {
  ClaimRules own;
  own.issuer = oidc.client.issuer;
  own.audience = oidc.client.client_id;
  own.clock_skew_s = rules.clock_skew_s;
  own.tenant_claim = rules.tenant_claim;
  auto person = read_claims(claims, own, wall_us);
  if (!person) return person;
  if (!person->lifetime.expires || person->subject.empty())
    return invalid_token("An ID token needs the claims exp and sub");
  const boost::json::array* audiences = claims.at("aud").if_array();
  if ((claims.contains("azp") || (audiences != nullptr && audiences->size() > 1)) &&
      string_field(claims, "azp") != own.audience)
    return invalid_token("Token claim azp must be the client's id");
  person->subject.insert(0, own.issuer + '#');
  if (person->subject.size() > kSubjectBytesMax)
    return invalid_token(
        fmt::format("Token claims iss and sub must have fewer than {} bytes together", kSubjectBytesMax));
  for (const auto& [group, role] : rules.group_roles)
    if (is_or_contains(claims, oidc.groups_claim, group)) person->group_roles.push_back(role);
  set_roles(*person, own,
            [&](const std::string& role) { return std::ranges::count(person->group_roles, role) > 0; });
  return person;
}

}  // namespace queen::auth
