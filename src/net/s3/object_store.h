// The asynchronous object store interface and its S3 client.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/ids.h"
#include "base/log.h"
#include "base/unique_function.h"

namespace queen::s3 {

class RequestLimiter;

// Why a request failed after the client's own retries.
enum class Failure : std::uint8_t {
  transport,  // no response: DNS, connect, TLS, timeout or reset; or no credentials
  status,     // an HTTP error status
  body,       // a successful response with invalid content
  integrity,  // ETag or checksum mismatch
  cancelled,  // cancel() was called
};

struct S3Error {
  Failure failure = Failure::transport;
  bool retriable = true;
  int status = 0;       // HTTP, 0 when none
  std::string s3_code;  // S3's <Code>, empty when none
  std::string message;  // operation, status, code, request id and remedy; never a secret
  std::optional<std::int64_t> retry_after_us;
  bool throttled = false;  // SlowDown, 503 or 429; always transient

  bool key_exists() const { return status == 412; }
};

template <class T>
struct Outcome {
  std::optional<T> value;
  std::optional<S3Error> error;  // exactly one of the two is set
  bool ok() const { return value.has_value(); }
};

struct PutDone {};
struct RemoveDone {};
struct ObjectDetails {
  std::uint64_t size_bytes = 0;
  std::optional<std::int64_t>
      modified_wall_us;  // by the store's clock; unset if the store gave no valid time
};
struct Listing {
  std::vector<std::string> keys;
  bool truncated = false;                   // more may follow keys.back(); never set if `keys` is empty
  std::vector<ObjectDetails> details = {};  // of each key, in the same order
};

struct ByteRange {
  std::uint64_t position = 0;
  std::uint64_t bytes = 0;  // at least 1
};

struct PutOptions {
  std::string content_type;
  // Crash test hook, called between the parts of a multipart upload. It may terminate the process.
  std::function<void()> between_parts;
  // Asks the store to fail with status 412 if the key exists (`If-None-Match: *`, RFC 9110, section 13.1.2).
  // A retry may fail on its own earlier attempt. A store without conditional writes overwrites the object,
  // and so does a directory, where no request outlives its caller.
  bool if_absent = false;
};

// A client for one bucket. Every request returns immediately and calls `done` exactly once, on an unspecified
// thread. A cancelled request may call it from within cancel() or the request method. Thread-safe.
class ObjectStore {
 public:
  template <class T>
  using Done = UniqueFunction<void(Outcome<T>)>;

  virtual ~ObjectStore() = default;
  // Stores `body`, in 16 MiB parts if it exceeds the multipart threshold. On success the object is durable.
  virtual void put(std::string key, std::shared_ptr<const Bytes> body, PutOptions options,
                   Done<PutDone> done) = 0;
  // Returns the object, or nullopt if the key is absent. Fails with Failure::body above `bytes_max`.
  virtual void get(std::string key, std::uint64_t bytes_max, Done<std::optional<Bytes>> done) = 0;
  // Returns exactly `range` of the object, or nullopt if the key is absent. Fails with an error that is not
  // retriable if the object ends before the range does.
  virtual void get_range(std::string key, ByteRange range, Done<std::optional<Bytes>> done) = 0;
  // Returns the size in bytes, or nullopt if the key is absent.
  virtual void head(std::string key, Done<std::optional<std::uint64_t>> done) = 0;
  // Lists, in order, up to `max_keys` (1..1000) keys that start with `prefix` and follow `start_after`. It
  // may return fewer although more follow, but returns none only if there are none.
  virtual void list(std::string prefix, std::string start_after, int max_keys, Done<Listing> done) = 0;
  // Deletes the object. Succeeds if the key is absent.
  virtual void remove(std::string key, Done<RemoveDone> done) = 0;

  // Returns the size of the volume that has the objects, if the store is a directory. It asks the file
  // system.
  virtual std::optional<std::uint64_t> volume_bytes() { return std::nullopt; }

  // Fails in-flight and future requests with `cancelled`. Idempotent.
  virtual void cancel() = 0;
  // Cancels the in-flight requests whose key or listing prefix starts with one of `prefixes`. Later requests
  // are unaffected.
  virtual void cancel_keys(const std::vector<std::string>& prefixes) = 0;
};

// `keys`: those in ClientSettings. `chain`: the default credential provider chain of the AWS SDK.
enum class CredentialSource : std::uint8_t { keys, chain };

enum class Sse : std::uint8_t { off, aes256, aws_kms };

// One attempt of a request, reported for metrics and status.
struct Attempt {
  std::string_view op;  // `put`, `multipart_create`, `multipart_part`, `multipart_complete`,
                        // `multipart_abort`, `head`, `get`, `list`, `delete`; a literal
  int status = 0;       // HTTP status; 0 if there was no response
  // Both are borrowed until the callback returns.
  std::string_view key = {};       // empty for a listing
  const S3Error* error = nullptr;  // null on success, and if only a condition failed
};

// Where a bucket is, and how to use it.
struct BucketSettings {
  std::string endpoint;  // http(s)://host[:port], no path
  std::string region;
  std::string
      bucket;  // its name, or the absolute path of a directory (directory.h), which needs no other field
  CredentialSource credentials = CredentialSource::keys;  // an untrusted endpoint always uses `keys`
  std::string access_key;
  std::string secret_key;
  std::string session_token;  // of temporary keys, otherwise empty
  bool path_style = false;
  Sse sse = Sse::off;
  std::string sse_kms_key_id;
  // For an endpoint that a tenant chose. The client then ignores the proxy variables, does not connect to the
  // addresses of http_client/link_local.h, and quotes only the S3 error code of a response body in its
  // errors.
  bool untrusted_endpoint = false;

  bool is_directory() const { return bucket.starts_with('/'); }
};

struct ClientSettings : BucketSettings {
  std::uint64_t multipart_threshold_bytes = 64ULL << 20;
  int requests_in_flight_max = 16;               // per client
  std::shared_ptr<RequestLimiter> node_limiter;  // shared by the node's clients; may be null
  // Limits the bodies of all successful responses in flight. One that exceeds it fails with Failure::body.
  std::uint64_t download_bytes_max = UINT64_MAX;
  std::string user_agent = "queen-s3";
  // Optional PEM file (`SSL_CERT_FILE`) trusted in addition to the system store. Certificates are always
  // verified.
  std::string ca_file;
  // Called after every attempt, possibly on several threads at once. Must not block.
  std::function<void(const Attempt&)> on_attempt;
  // The base retry delay, and how long a request may go without transferring a byte. Tests shorten both.
  std::int64_t retry_unit_us = 1'000'000;
  std::int64_t progress_timeout_us = 30'000'000;
};

// Creates a client on the AWS SDK, with pooled HTTP/1.1 connections and retries (see detail/errors.h).
// Requests run on the threads of request_limiter.h; an idle client has none. It honours the usual proxy
// environment variables. Destroying it cancels in-flight requests and is not allowed from a `done` callback.
// `clock` must follow real time, because it times requests. `clock` and `random` must be thread-safe and
// outlive the client.
std::unique_ptr<ObjectStore> make_s3_client(ClientSettings settings, Clock& clock, Random& random,
                                            Logger log);

}  // namespace queen::s3
