#include "ephemeral/message_id.h"

#include <fmt/format.h>

#include "base/strings.h"

namespace queen::ephemeral {

std::string to_text(const MessageId& id) {
  return fmt::format("e:{:x}:{}:{}", id.epoch, id.partition, id.seq);
}

std::optional<MessageId> parse_message_id(std::string_view text) {
  if (!text.starts_with("e:")) return std::nullopt;
  text.remove_prefix(2);
  const std::size_t first = text.find(':');
  const std::size_t last = text.rfind(':');
  if (first == std::string_view::npos || last == first) return std::nullopt;
  const auto epoch = to_number<std::uint64_t>(text.substr(0, first), 16);
  const auto seq = to_number<std::uint64_t>(text.substr(last + 1));
  if (!epoch || !seq) return std::nullopt;
  return MessageId{.epoch = *epoch, .partition = text.substr(first + 1, last - first - 1), .seq = *seq};
}

}  // namespace queen::ephemeral
