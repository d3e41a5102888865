// Builds the URL, headers and signature of an S3 request.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "s3/detail/http_engine.h"
#include "s3/object_store.h"

namespace queen::s3 {

enum class Operation : std::uint8_t {
  put,
  multipart_create,
  multipart_part,
  multipart_complete,
  multipart_abort,
  head,
  get,
  list,
};
std::string_view name_of(Operation operation);

// The part of a request that all attempts share. Each attempt is signed separately.
struct S3Request {
  Operation operation = Operation::put;
  std::string key;  // empty: the bucket
  std::vector<NamedValue> query;
  std::shared_ptr<const Bytes> body_owner;
  BytesView body;
  std::string content_type;
  std::uint64_t response_bytes_max = 1 << 20;
  // Hashes of the body, set by finish_request(). The caller may supply the MD5.
  std::string body_sha256_hex;
  std::string content_md5;
};

// Hashes the body once for all attempts. Content-MD5 is set only for object and part uploads.
void finish_request(S3Request& request);

class RequestBuilder {
 public:
  explicit RequestBuilder(const ClientSettings& settings);
  HttpRequest build(const S3Request& request, std::int64_t wall_us) const;

 private:
  std::vector<NamedValue> headers(const S3Request& request, std::int64_t wall_us) const;
  std::string path(const S3Request& request) const;

  const ClientSettings& settings_;
  std::string origin_;  // scheme and host
  std::string host_;
};

}  // namespace queen::s3
