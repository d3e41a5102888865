// Field parsers shared by the KV, console and lock routes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/kv/kv.h"
#include "json/reader.h"

namespace queen::api {

inline constexpr std::int64_t kKvPageDefault = 100;
inline constexpr std::int64_t kKvPageMax = 1000;
// About 3,000 years, so that an expiry time always has a four-digit year.
inline constexpr std::int64_t kTtlSecondsMax = 100'000'000'000;

KvError kv_bad_request(std::string_view reason, std::string detail);

// Rejects any query string, so that clients do not put keys or prefixes where access logs record them.
std::optional<KvError> check_no_query_string(const http::Request& request);

// Returns true if `name` matches `^[a-z0-9][a-z0-9._-]{0,63}$`.
bool is_kv_namespace(std::string_view name);

// A string field. A number or boolean is accepted as its JSON text.
struct KvScalar {
  bool wrong_type = false;          // an array, an object, or a string with a lone surrogate
  std::optional<std::string> text;  // nullopt if absent or null
};
KvScalar kv_scalar_of(const JsonValue* value);

// Returns an error if the body specifies a tenant.
std::optional<KvError> check_no_tenant_field(const JsonFields& fields);
// Reads `limit` and clamps it to 1..1000. Here and in read_kv_flag(), absent or null means the default.
std::optional<KvError> read_kv_limit(const JsonFields& fields, std::uint32_t& out);
std::optional<KvError> read_kv_flag(const JsonFields& fields, std::string_view name, bool& out);

// Returns the elements of the body, or of its `operations` field. Returns nullopt if neither is an array.
std::optional<std::vector<JsonValue>> operations_of(std::string_view body);

}  // namespace queen::api
