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
// The JSON head of a binary transaction. Any other body is returned whole.
std::string_view json_part(std::string_view body);
// The size of any body plus what its zstd frames declare, without decompressing them. An estimate for
// scheduling.
std::uint64_t decoded_size(std::string_view body);

struct BinaryLimits {
  std::uint64_t decompressed_bytes_max = 0;  // of all zstd frames together
  // Called before memory is allocated, with the total that the request needs so far. False refuses it.
  std::function<bool(std::uint64_t)> reserve;
};
// Borrows `reply`.
BinaryLimits binary_limits(const ApiSettings& settings, Reply& reply);

// The messages of either kind of body, validated like those of a JSON push. `body` must outlive the result.
// Errors: bad_body, bad_request, body_too_large, overloaded.
broker::RequestResult<PushBody> parse_binary_body(std::string_view body, const BinaryLimits& limits);

}  // namespace queen::api
