// The operations of the client, and the response to one attempt.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "base/bytes.h"

namespace queen::s3 {

struct Operation {
  std::string_view name;        // as in Attempt::op
  std::string_view permission;  // the IAM action that it needs
};
inline constexpr std::string_view kReadPermission =
    "s3:GetObject (and s3:ListBucket, without which a missing object also returns 403)";
inline constexpr Operation kPut{"put", "s3:PutObject"};
inline constexpr Operation kMultipartCreate{"multipart_create", "s3:PutObject"};
inline constexpr Operation kMultipartPart{"multipart_part", "s3:PutObject"};
inline constexpr Operation kMultipartComplete{"multipart_complete", "s3:PutObject"};
inline constexpr Operation kMultipartAbort{"multipart_abort", "s3:AbortMultipartUpload"};
inline constexpr Operation kHead{"head", kReadPermission};
inline constexpr Operation kGet{"get", kReadPermission};
inline constexpr Operation kList{"list", "s3:ListBucket"};
inline constexpr Operation kDelete{"delete", "s3:DeleteObject"};

enum class TransportFailure : std::uint8_t {
  other,
  host,
  credentials,
  resolve,
  connect,
  tls,
  stalled,
  blocked
};

struct HttpResponse {
  int status = 0;  // 0 if there was no response; see `failure`
  TransportFailure failure = TransportFailure::other;
  std::string failure_text;
  bool too_large = false;                      // the body exceeded its limit and is incomplete
  std::map<std::string, std::string> headers;  // names in lower case
  Bytes body;

  bool successful() const { return status >= 200 && status <= 299; }
  // Returns an empty view if the header is absent.
  std::string_view header(const std::string& name) const {
    const auto found = headers.find(name);
    return found == headers.end() ? std::string_view() : found->second;
  }
};

}  // namespace queen::s3
