// JSON bodies of the control plane and the console.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "http/server.h"
#include "proxy/directory/directory.h"
#include "proxy/directory/row_json.h"
#include "proxy/usage/meter.h"

namespace queen::proxy {

BOOST_DESCRIBE_ENUM(Operation, push, delivery, txn, configure, read)

inline constexpr std::uint64_t kJsonBodyBytesMax = 1 << 20;

http::Response json_response(int status, const boost::json::value& body);
// Returns 400 `invalid`.
http::Response invalid_request(std::string_view text);
// Returns an ISO 8601 string, or null.
boost::json::value json_time(std::optional<std::int64_t> us);
// Returns the rows of Meter::minutes() as an array.
boost::json::value json_usage(const std::vector<MinuteUsage>& minutes);
// Return an API key, and all keys of a cluster, without their hashes.
boost::json::object json_key(const ApiKey& key, std::optional<std::int64_t> last_used_us);
boost::json::value json_keys(const Directory& directory, const Meter& meter, const std::string& cluster_id);

// Reads the fields of a request body that must be a JSON object. A getter that fails records the error and
// returns an empty value, so a handler reads all fields and then calls error() once. A field that is null
// counts as missing. A missing field is an error unless the getter has a fallback.
class JsonBody {
 public:
  using Fallback = std::optional<std::string_view>;
  static constexpr std::size_t kTextBytesMax = 256;

  explicit JsonBody(std::string_view body);

  std::string text(std::string_view field, Fallback fallback = {});  // 1..kTextBytesMax bytes
  std::string slug(std::string_view field, Fallback fallback = {});
  std::string email(std::string_view field);     // in lower case
  std::string uuid(std::string_view field);      // in lower case
  std::string key_hash(std::string_view field);  // in lower case
  Role role(std::string_view field);
  std::vector<Scope> scopes(std::string_view field);  // not empty, sorted, distinct
  AccountStatus status(std::string_view field, std::initializer_list<AccountStatus> allowed);
  // Returns the value of a field of any type, or null if it is missing.
  const boost::json::value* find(std::string_view field);

  // Records that the field is invalid. `expected` completes "<field> must be ...".
  void reject(std::string_view field, std::string_view expected);
  // Returns 400 `invalid` for the first error, or else for a field that no getter has asked for.
  std::optional<http::Response> error() const;

 private:
  std::string_view string(std::string_view field);  // empty unless the field is a string

  boost::json::object fields_;
  std::set<std::string, std::less<>> known_;
  std::string error_;
};

}  // namespace queen::proxy
