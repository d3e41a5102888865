// AWS Signature Version 4, as pure functions. See
// https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace queen::s3 {

struct NamedValue {
  std::string name;
  std::string value;
};

// Every byte outside `A-Z a-z 0-9 - . _ ~ /` becomes %XX, upper-case hex, once; nothing is normalised.
std::string encode_path(std::string_view path);
// Encodes names and values like encode_path(), including `/`, and sorts by name, then value. An empty value
// gives `name=`. The result is both signed and sent.
std::string canonical_query(const std::vector<NamedValue>& parameters);

struct SigningKey {  // views borrowed for the call
  std::string_view access_key;
  std::string_view secret_key;
  std::string_view region;
};

struct UnsignedRequest {
  std::string method;
  std::string path;                 // encoded, starts with `/`
  std::string query;                // canonical, may be empty
  std::vector<NamedValue> headers;  // all are signed; must include host and x-amz-*
  std::string payload_sha256_hex;
};

struct SignedText {
  std::string canonical_request;
  std::string string_to_sign;
  std::string authorization;  // the value of the header
};

// `wall_us` is in µs since the epoch and must match the `x-amz-date` header.
SignedText sign(const UnsignedRequest& request, const SigningKey& key, std::int64_t wall_us);

}  // namespace queen::s3
