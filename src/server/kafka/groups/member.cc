#include "kafka/groups/member.h"

#include <fmt/format.h>

namespace queen::kafka {

Reply<void> MemberCharge::set(std::size_t bytes) {
  const auto refuse = [this](Code code, std::string reason) {
    if (memory_.warn) memory_.warn(reason);
    return Failure{code, std::move(reason)};
  };

  const std::size_t sum = memory_.bytes - held_.bytes() + bytes;
  if (sum > memory_.bytes_max)
    return refuse(
        Code::group_max_size_reached,
        fmt::format("the group needs {} bytes of memory, and the limit is {}; use fewer consumers or "
                    "topics, or ask the operator to raise QUEEN_CONSUMER_MEMORY_MB",
                    sum, memory_.bytes_max));
  if (const auto limit = held_.set(bytes))
    return refuse(Code::coordinator_not_available,
                  memory_.account.memory.error_text(memory_.account, *limit));

  memory_.bytes = sum;
  return {};
}

}  // namespace queen::kafka
