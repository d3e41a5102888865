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

// Keeps frame offsets within 32 bits. Framing can add about 60 bytes to an item as small as 25 bytes.
inline constexpr std::size_t kPushBodyBytesMax = std::size_t{1} << 30;

struct PushBody {
  std::vector<broker::PushItem> items;
  std::deque<std::string> arena;  // strings that had escapes, and decompressed bytes
  bool counts_only = false;       // the response has totals instead of one result for each item
  IgnoredInput ignored{};
};
// The result holds views into `body`. Errors: bad_body, bad_request (empty queue, misspelled field).
broker::RequestResult<PushBody> parse_push(std::string_view body);
// Errors: name_too_long.
std::optional<broker::RequestError> check_push_names(const PushBody& body, std::string_view tenant);

std::string render_push(const PushBody& body, const std::vector<broker::PushItemRef>& places,
                        const broker::PushResponse& result);

void handle_push(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
