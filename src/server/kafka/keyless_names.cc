#include "kafka/keyless_names.h"

#include <fmt/format.h>

#include <numeric>

#include "request/key_names.h"

namespace queen::kafka {

void KeylessNames::append(Bytes& out) {
  if (numbers_.empty()) {
    numbers_ = partitions();
    // Any start will do: a repeated batch is recognized by its sequence number, wherever its records went.
    turn_ = call_.context.random.next() % numbers_.size();
  }
  fmt::format_to(std::back_inserter(out), "{}{}", request::kKeylessPrefix,
                 numbers_[turn_++ % numbers_.size()]);
}

// Returns the numbers of the partitions over which records without a key are spread; at least one. Half of a
// plan's quota is left for keys, and a topic that is near the quota uses the partitions that it has.
std::vector<std::uint64_t> KeylessNames::partitions() const {
  constexpr std::uint64_t kMax = 64;
  const std::uint64_t quota = call_.policy() != nullptr ? call_.policy()->partitions_max : UINT64_MAX;
  std::vector<std::uint64_t> out(std::clamp<std::uint64_t>(quota / 2, 1, kMax));
  std::iota(out.begin(), out.end(), std::uint64_t{0});

  const auto view = call_.state().rows().read();
  const store::Queue* queue = view->find_queue(call_.tenant, topic_);
  if (queue == nullptr ||
      static_cast<std::uint64_t>(view->counters(queue->id).partitions) + out.size() < quota)
    return out;

  out.clear();
  for (std::uint64_t number = 0; number < kMax; ++number)
    if (view->find_partition(queue->id, fmt::format("{}{}", request::kKeylessPrefix, number)))
      out.push_back(number);
  if (out.empty()) out.push_back(0);
  return out;
}

}  // namespace queen::kafka
