// POST /api/v1/push. The hot path: one scan of the body, one copy of each payload into its partition's
// frames, no heap allocation per message beyond growing vectors.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/common/context.h"
#include "api/common/encryption.h"
#include "base/ids.h"

namespace queen::api {

// Frames add up to some 60 bytes to an item of 25, and the ends of frames are 32-bit numbers.
inline constexpr std::size_t kPushBodyBytesMax = std::size_t{1} << 30;

struct PushBody {
  std::vector<broker::PushItem> items;
  std::deque<std::string> arena;  // strings that had escapes, and decompressed bytes
  bool counts_only = false;       // the response has totals instead of one result for each item
  IgnoredInput ignored{};
};
// `body` must outlive the result and stay where it is. Errors: bad_body, bad_request (empty queue name).
broker::RequestResult<PushBody> parse_push(std::string_view body);
// Errors: name_too_long.
std::optional<broker::RequestError> check_push_names(const PushBody& body, std::string_view tenant);

std::string render_push(const PushBody& body, const std::vector<broker::PushPlace>& places,
                        const broker::PushResponse& answer);

void handle_push(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
