#include "proxy/json_body.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "api/common/names.h"
#include "base/text.h"
#include "proxy/context.h"
#include "proxy/directory/names.h"

namespace queen::proxy {

http::Response json_response(int status, const boost::json::value& body) {
  http::Response response;
  response.status = status;
  response.body = boost::json::serialize(body);
  return response;
}

http::Response invalid_request(std::string_view text) {
  return error_response(400, "invalid", text);
}

boost::json::value json_time(std::optional<std::int64_t> us) {
  return us ? boost::json::value(iso_micros(*us)) : boost::json::value();
}

boost::json::object json_key(const ApiKey& key, std::optional<std::int64_t> last_used_us) {
  return {{"id", key.id},
          {"name", key.name},
          {"scopes", boost::json::value_from(key.scopes)},
          {"created_at", json_time(key.created_at_us)},
          {"last_used_at", json_time(last_used_us)},
          {"revoked_at", json_time(key.revoked_at_us)}};
}

boost::json::value json_keys(const Directory& directory, const Meter& meter, const std::string& cluster_id) {
  const KeyUses uses = meter.key_uses(cluster_id);
  boost::json::array list;
  for (const Ref<ApiKey>& key : directory.keys_of(cluster_id)) {
    const auto used = uses.find(key->id);
    list.push_back(json_key(*key, used != uses.end() ? std::optional(used->second) : std::nullopt));
  }
  return list;
}

boost::json::value json_usage(const std::vector<MinuteUsage>& minutes) {
  boost::json::array rows;
  for (const MinuteUsage& usage : minutes)
    rows.push_back(boost::json::object{{"minute", json_time(usage.minute_us)},
                                       {"op", name_of(usage.op)},
                                       {"reqs", usage.counts.reqs},
                                       {"msgs", usage.counts.msgs},
                                       {"bytes_in", usage.counts.bytes_in},
                                       {"bytes_out", usage.counts.bytes_out}});
  return rows;
}

JsonBody::JsonBody(std::string_view body) {
  boost::system::error_code ignored;  // the result is then null
  boost::json::value value = boost::json::parse(body, ignored);
  if (value.is_object())
    fields_ = std::move(value.get_object());
  else
    reject("the body", "a JSON object");
}

std::string JsonBody::text(std::string_view field, Fallback fallback) {
  if (fallback && find(field) == nullptr) return std::string(*fallback);
  const std::string_view value = string(field);
  if (!value.empty() && value.size() <= kTextBytesMax) return std::string(value);
  reject(field, fmt::format("a string of 1 to {} bytes", kTextBytesMax));
  return {};
}

std::string JsonBody::slug(std::string_view field, Fallback fallback) {
  if (fallback && find(field) == nullptr) return std::string(*fallback);
  if (const std::string_view value = string(field); is_slug(value)) return std::string(value);
  reject(field, kSlugRule);
  return {};
}

std::string JsonBody::email(std::string_view field) {
  if (auto value = parse_email(string(field))) return std::move(*value);
  reject(field, "an email address of at most 254 ASCII characters");
  return {};
}

std::string JsonBody::uuid(std::string_view field) {
  if (const auto value = Uuid::parse(string(field))) return value->str();
  reject(field, "a UUID");
  return {};
}

std::string JsonBody::key_hash(std::string_view field) {
  if (const std::string_view value = string(field); value.size() == 64 && hex_decode(value))
    return lower_ascii(value);
  reject(field, "the SHA-256 of the key, as 64 hexadecimal digits");
  return {};
}

Role JsonBody::role(std::string_view field) {
  Role value{};
  if (!boost::describe::enum_from_string(string(field), value)) reject(field, "one of " + names_of<Role>());
  return value;
}

std::vector<Scope> JsonBody::scopes(std::string_view field) {
  if (const boost::json::value* value = find(field)) {
    const auto distinct = boost::json::try_value_to<std::set<Scope>>(*value);
    if (distinct && !distinct->empty()) return {distinct->begin(), distinct->end()};
  }
  reject(field, "a non-empty array of " + names_of<Scope>());
  return {};
}

AccountStatus JsonBody::status(std::string_view field, std::initializer_list<AccountStatus> allowed) {
  std::string names;
  for (const AccountStatus one : allowed) {
    if (string(field) == name_of(one)) return one;
    names.append(names.empty() ? "" : ", ").append(name_of(one));
  }
  reject(field, "one of " + names);
  return {};
}

const boost::json::value* JsonBody::find(std::string_view field) {
  known_.emplace(field);
  const boost::json::value* value = fields_.if_contains(field);
  return value == nullptr || value->is_null() ? nullptr : value;
}

std::string_view JsonBody::string(std::string_view field) {
  const boost::json::value* value = find(field);
  return value != nullptr && value->is_string() ? std::string_view(value->get_string()) : std::string_view();
}

void JsonBody::reject(std::string_view field, std::string_view expected) {
  if (error_.empty()) error_ = fmt::format("{} must be {}", field, expected);
}

std::optional<http::Response> JsonBody::error() const {
  if (!error_.empty()) return invalid_request(error_);
  for (const auto& field : fields_) {
    const std::string_view name = field.key();
    if (!known_.contains(name))
      return invalid_request(fmt::format("unknown field {}; the fields are {}", api::quoted_excerpt(name),
                                         fmt::join(known_, ", ")));
  }
  return std::nullopt;
}

}  // namespace queen::proxy
