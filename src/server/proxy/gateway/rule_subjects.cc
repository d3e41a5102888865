#include "proxy/gateway/rule_subjects.h"

#include <fmt/ranges.h>

#include "auth/bearer.h"
#include "base/ids.h"
#include "base/text.h"

namespace queen::proxy {
namespace {

constexpr std::string_view kKeySubjectPrefix = "key:", kUserSubjectPrefix = "user:";

// Also finds one after `key:` or `Bearer `.
bool has_api_key(std::string_view name) {
  return name.substr(name.find_last_of(": ") + 1).starts_with(auth::kApiKeyPrefix) &&
         name.find('@') == name.npos;
}

// Returns the subjects of the keys and the user that `name` refers to, in any of the ways in which people do.
std::vector<std::string> subjects_meant_by(const Directory& directory, std::string_view workspace_id,
                                           std::string_view name) {
  const std::string lower = lower_ascii(name);
  const bool of_key = lower.starts_with(kKeySubjectPrefix), of_user = lower.starts_with(kUserSubjectPrefix);
  const std::string rest = of_key || of_user ? lower.substr(lower.find(':') + 1) : lower;

  if (const auto id = of_key ? Uuid::parse(rest) : std::nullopt) return {fmt::format("key:{}", id->str())};
  if (const auto email = of_key ? std::nullopt : parse_email(rest)) return {"user:" + *email};
  if (const Ref<User> user = directory.user(rest); user && directory.role(workspace_id, user->id))
    return {"user:" + user->email};

  std::vector<std::string> keys;
  for (const Ref<ApiKey>& key : directory.keys_of(workspace_id))
    if (!key->revoked_at_us && (key->id == rest || lower_ascii(key->name) == rest))
      keys.push_back("key:" + key->id);
  return keys;
}

}  // namespace

std::optional<RequestError> check_rule_subject(const Context& context, std::string_view workspace_id,
                                               std::string_view name) {
  const std::string lower = lower_ascii(name);
  if (has_api_key(name))
    return RequestError{
        ErrorCode::bad_request,
        "the subject is an API key itself, which is a secret; write key:<id> with the key's id"};

  const bool is_person =
      (lower.starts_with("https://") || lower.starts_with("http://")) && name.find('#') != name.npos;
  if (is_person) return std::nullopt;

  const std::vector<std::string> meant = subjects_meant_by(context.directory(), workspace_id, name);
  if (meant.size() == 1 && meant[0] == name) return std::nullopt;
  if (!meant.empty())
    return RequestError{ErrorCode::bad_request,
                        fmt::format("no credential of this cluster has the subject {}; write {}", name,
                                    fmt::join(meant, " or "))};

  // Rules belong to the broker tenant, so they also apply to the JWTs that reach it on another port.
  const bool has_prefix = lower.starts_with(kKeySubjectPrefix) || lower.starts_with(kUserSubjectPrefix);
  if (context.settings.node_accepts_jwts && !has_prefix) return std::nullopt;
  return RequestError{
      ErrorCode::bad_request,
      fmt::format("no credential of this cluster has the subject {}; write key:<id>, user:<email> or "
                  "<issuer>#<sub>. A client token has the rules of its key; to stop one client, block it",
                  name)};
}

}  // namespace queen::proxy
