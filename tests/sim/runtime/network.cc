#include "sim/runtime/network.h"

namespace queen::sim {

std::int64_t Network::delay() {
  if (rng_.chance(faults.late_pct)) return rng_.between(faults.delay_us_min, kLateUs);
  return rng_.between(faults.delay_us_min, faults.delay_us_max);
}

bool Network::gets_through(std::uint32_t from, std::uint32_t to) {
  return !disconnected_.contains(std::minmax(from, to)) && !rng_.chance(faults.lost_pct);
}

// A partition also drops messages already in flight.
void Network::deliver(std::uint32_t from, std::uint32_t to, std::function<void()> arrive) {
  lane_.post_after(delay(), [this, from, to, arrive = std::move(arrive)] {
    if (!disconnected_.contains(std::minmax(from, to))) arrive();
  });
}

void Network::send(std::uint32_t from, std::uint32_t to, std::function<void()> arrive) {
  if (rng_.chance(faults.duplicated_pct) && gets_through(from, to)) deliver(from, to, arrive);
  if (gets_through(from, to)) deliver(from, to, std::move(arrive));
}

void Network::send_once(std::uint32_t from, std::uint32_t to, std::function<void()> arrive) {
  if (gets_through(from, to)) deliver(from, to, std::move(arrive));
}

}  // namespace queen::sim
