#include "sim/runtime/network.h"

namespace queen::sim {

const LinkFaults& Network::link(std::uint32_t from, std::uint32_t to) const {
  const auto found = links_.find({from, to});
  return found == links_.end() ? faults : found->second;
}

std::int64_t Network::delay(const LinkFaults& link) {
  if (rng_.chance(link.late_pct)) return rng_.between(link.delay_us_min, kLateUs);
  return rng_.between(link.delay_us_min, link.delay_us_max);
}

bool Network::gets_through(std::uint32_t from, std::uint32_t to) {
  return !disconnected_.contains(std::minmax(from, to)) && !rng_.chance(link(from, to).lost_pct);
}

// A partition also drops messages already in flight.
void Network::deliver(std::uint32_t from, std::uint32_t to, std::function<void()> arrive) {
  lane_.post_after(delay(link(from, to)), [this, from, to, arrive = std::move(arrive)] {
    if (!disconnected_.contains(std::minmax(from, to))) arrive();
  });
}

void Network::send(std::uint32_t from, std::uint32_t to, std::function<void()> arrive) {
  if (rng_.chance(link(from, to).duplicated_pct) && gets_through(from, to)) deliver(from, to, arrive);
  if (gets_through(from, to)) deliver(from, to, std::move(arrive));
}

void Network::send_once(std::uint32_t from, std::uint32_t to, std::function<void()> arrive) {
  if (gets_through(from, to)) deliver(from, to, std::move(arrive));
}

}  // namespace queen::sim
