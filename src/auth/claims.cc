#include "auth/claims.h"

#include <fmt/format.h>

#include "auth/json_fields.h"
#include "base/ids.h"
#include "base/time_units.h"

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

Status check_issuer_and_audience(const boost::json::object& claims, const ClaimRules& rules) {
  if (!rules.issuer.empty() && string_field(claims, "iss") != rules.issuer)
    return invalid_token("Invalid token issuer");
  if (!rules.audience.empty() && string_field(claims, "aud") != rules.audience &&
      !list_field_contains(claims, "aud", rules.audience))
    return invalid_token("Invalid token audience");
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
  return std::string(string_field(claims, "sub"));
}

Roles read_roles(const boost::json::object& claims, const ClaimRules& rules) {
  const auto has = [&](const std::string& role) {
    return !role.empty() && (string_field(claims, rules.role_claim) == role ||
                             list_field_contains(claims, rules.roles_claim, role));
  };
  return {.read_only = has(rules.read_only),
          .write_only = has(rules.write_only),
          .read_write = has(rules.read_write),
          .admin = has(rules.admin)};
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
  if (auto ours = check_issuer_and_audience(claims, rules); !ours) return std::move(ours).error();
  auto tenant = read_tenant(claims, rules.tenant_claim);
  if (!tenant) return std::move(tenant).error();
  auto subject = read_subject(claims);
  if (!subject) return std::move(subject).error();
  Identity identity;
  identity.subject = *std::move(subject);
  identity.tenant = *std::move(tenant);
  identity.roles = read_roles(claims, rules);
  identity.push_only = !identity.roles.allow(Access::read_write);
  identity.admin = identity.roles.admin;
  identity.lifetime = *lifetime;
  return identity;
}

}  // namespace queen::auth
