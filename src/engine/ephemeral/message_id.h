// Message ids have the form `e:<epoch hex>:<partition>:<seq>`. The partition name may contain colons.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace queen::ephemeral {

struct MessageId {
  std::uint64_t epoch = 0;  // see Ring::epoch()
  std::string_view partition;
  std::uint64_t seq = 0;
};
std::string to_text(const MessageId& id);
// Returns nullopt if `text` is malformed. `partition` points into `text`.
std::optional<MessageId> parse_message_id(std::string_view text);

}  // namespace queen::ephemeral
