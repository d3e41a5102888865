// The key/value store: POST /api/v1/kv, a batch of operations; GET, PUT and DELETE of one key.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/common/context.h"
#include "broker/quota/tenant_limiter.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {

// An error from the KV or lock routes, rendered as `{"error":…,"reason":…,"detail":…}`.
struct KvError {
  int status = 400;
  std::string error = "kv_bad_request";
  std::string reason;
  std::string detail;
  std::int64_t retry_after_s = 0;  // if 0, a 503 sends 1 and other statuses omit the header
};
KvError kv_denied(const broker::Denied& denied);
http::Response kv_error_response(const KvError& error);
// Renders a broker error in the KV format if its code has a mapping, and in the standard format otherwise.
http::Response kv_request_error_response(const broker::RequestError& error);

// Only an operator may write to the namespace that holds the S3 sink's state.
enum class KvWriter : bool { client, operator_route };

// Per-request limits. Transactions have their own limits and do not allow getPrefix.
struct KvLimits {
  std::uint32_t ops_max = 256, keys_max = 1024;
  std::int64_t value_bytes_max = 65'536;
  bool prefixes = true;  // getPrefix is allowed
  KvWriter writer = KvWriter::client;
};

// The operation specified by the method and path of a single-key route.
struct KvPath {
  machine::KvKind kind = machine::KvKind::get;  // get, put or del
  std::string ns, key;                          // decoded but not validated
};
// A request whose operations have not been parsed yet. The views point into the body.
struct RawKvRequest {
  using Operations = std::vector<std::optional<JsonFields>>;  // nullopt if it is not an object
  Operations operations;
  std::optional<KvPath> path;  // if set, there is one operation, without `op`, `ns` and `key`
};
tl::expected<RawKvRequest, KvError> read_kv_batch(std::string_view body);
tl::expected<RawKvRequest, KvError> read_kv_path(KvPath path, std::string_view body);
// The quota cost of a request. It is computed before validation, so invalid operations count too.
struct KvCost {
  bool writes = false;  // contains a put, putIfAbsent, delete, incr or check
  broker::UsageDelta adds;
};
KvCost kv_cost(const RawKvRequest& text);
// Checks the operation count, key count and value sizes.
std::optional<KvError> check_kv_limits(const RawKvRequest& text, const KvLimits& limits);
// Parses the operations in order and returns the first validation error.
tl::expected<machine::KvCommand, KvError> parse_kv(const RawKvRequest& text, std::string_view tenant,
                                                   const KvLimits& limits);
// Checks the limits of a transaction's KV operations and parses them.
tl::expected<machine::KvCommand, KvError> parse_kv_ops(const std::vector<JsonValue>& elements,
                                                       std::string_view tenant, const KvLimits& limits);

// The request fields needed to render the result of one operation.
struct KvEcho {
  machine::KvKind kind = machine::KvKind::get;
  std::string key;
  bool keys_only = false;
};
std::vector<KvEcho> echo_of(const machine::KvCommand& command);
// Writes the fields of one result into an open JSON object.
void write_kv_result(JsonWriter& out, const KvEcho& echo, const machine::KvOpOutcome& outcome);
std::string render_kv(const std::vector<KvEcho>& echo, const machine::KvOutcome& outcome);
// Renders a single-key response. A successful get returns its version as the ETag.
http::Response kv_path_response(const KvEcho& echo, const machine::KvOutcome& outcome);

// A request that has passed validation and quota checks.
struct AcceptedKv {
  machine::KvCommand command;
  std::shared_ptr<broker::TenantLimiter::Charge> charge;
};
// Checks the request limits, then the tenant's rate and quota, then each operation. Clients can observe this
// order.
tl::expected<AcceptedKv, KvError> accept_kv(const SharedContext& context, const std::string& tenant,
                                            const RawKvRequest& text, KvWriter writer);

void handle_kv(const SharedContext& context, Inbound inbound);
void handle_system_kv(const SharedContext& context, Inbound inbound);
void handle_kv_get(const SharedContext& context, Inbound inbound);
void handle_kv_put(const SharedContext& context, Inbound inbound);
void handle_kv_delete(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
