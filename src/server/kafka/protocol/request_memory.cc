#include "kafka/protocol/request_memory.h"

namespace queen::kafka {

bool RequestMemory::charge(std::size_t bytes) {
  if (ok()) refusal_ = expect(bytes);
  if (ok()) used_ += bytes;
  return ok();
}

// Asks for a little more than is needed, because the budget has a lock that all requests share.
Refusal RequestMemory::expect(std::size_t bytes) {
  if (used_ + bytes <= kFreeBytes + reserved_) return Refusal::none;
  const std::uint64_t needed = used_ + bytes - kFreeBytes - reserved_, left = bytes_max_ - reserved_;
  if (needed > left) return Refusal::for_good;
  const std::uint64_t asked = std::clamp<std::uint64_t>(std::min(used_ / 8, kFreeBytes), needed, left);
  if (!reserve_(asked)) return Refusal::for_now;
  reserved_ += asked;
  return Refusal::none;
}

void RequestMemory::rewind(std::size_t used_bytes) {
  refusal_ = Refusal::none;
  used_ = used_bytes;
  response_bytes_ = message_bytes_ = 0;
}

std::optional<std::string> RequestMemory::explain(std::string_view message) {
  const std::size_t bytes = message.size() + 16;  // with the overhead of its allocation, or its length
  if (message.empty() || message_bytes_ + bytes > kMessageBytesMax || expect(2 * bytes) != Refusal::none)
    return std::nullopt;
  used_ += 2 * bytes;
  message_bytes_ += bytes;
  response_bytes_ += bytes;
  return std::string(message);
}

// The few fields outside the arrays are free, so that a response which fitted before a write fits after it.
bool RequestMemory::charge_rest(const Codec& head, const Codec& whole) {
  constexpr std::size_t kHeadBytes = 256;
  const std::size_t bytes = head.allocated_bytes() + whole.size() - whole.records_bytes();
  return charge(bytes - std::min(bytes, response_bytes_ + kHeadBytes));
}

}  // namespace queen::kafka
