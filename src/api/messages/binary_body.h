// Decoders of the binary push and transaction bodies: docs/formats/wire.md.
#pragma once

#include <cstdint>
#include <functional>
#include <string_view>

#include "api/messages/push.h"

namespace queen::api {

inline bool is_binary_push(std::string_view body) {
  return body.starts_with("QPB1");
}
inline bool is_binary_transaction(std::string_view body) {
  return body.starts_with("QTB1");
}
// Returns the JSON head of a binary transaction. Any other body is returned whole.
std::string_view json_part(std::string_view body);
// Returns the body size plus the sizes that its zstd frames declare, without decompressing them. Used as an
// estimate for scheduling.
std::uint64_t decoded_size(std::string_view body);

struct BinaryLimits {
  std::uint64_t decompressed_bytes_max = 0;  // total over all zstd frames
  // Called before allocating, with the total bytes needed so far. Returns false to reject the request.
  std::function<bool(std::uint64_t)> reserve;
};
// Borrows the request's reply.
BinaryLimits binary_limits(const ApiSettings& settings, const Inbound& inbound);

// Decodes the messages of either format and validates them like a JSON push. `body` must outlive the result.
// Errors: bad_body, bad_request, body_too_large, overloaded.
broker::RequestResult<PushBody> parse_binary_body(std::string_view body, const BinaryLimits& limits);

}  // namespace queen::api
