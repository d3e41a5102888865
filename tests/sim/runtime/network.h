// A simulated network with delay, loss, duplication, reordering and partitions.
#pragma once

#include <functional>
#include <set>
#include <utility>

#include "sim/runtime/scheduler.h"

namespace queen::sim {

inline constexpr std::int64_t kLateUs = 3 * kSecondUs;  // maximum message delay

struct LinkFaults {
  std::int64_t delay_us_min = 50, delay_us_max = 2 * kMsUs;
  std::uint64_t lost_pct = 0;        // per cent of messages
  std::uint64_t duplicated_pct = 0;  // arrive a second time
  std::uint64_t late_pct = 0;        // delayed by up to kLateUs
};

// Endpoints are numbers chosen by the caller. A message is a callback that runs on arrival.
class Network {
 public:
  Network(Scheduler& scheduler, Executor& lane) : lane_(lane), rng_(scheduler.rng().next(), "network") {}

  LinkFaults faults;  // of every link

  // Blocks both directions until heal().
  void disconnect(std::uint32_t one, std::uint32_t other) { disconnected_.insert(std::minmax(one, other)); }
  void heal() { disconnected_.clear(); }

  // A datagram: `arrive` runs never, once or twice.
  void send(std::uint32_t from, std::uint32_t to, std::function<void()> arrive);
  // A message on a connection: `arrive` runs at most once.
  void send_once(std::uint32_t from, std::uint32_t to, std::function<void()> arrive);

 private:
  std::int64_t delay();
  bool gets_through(std::uint32_t from, std::uint32_t to);
  void deliver(std::uint32_t from, std::uint32_t to, std::function<void()> arrive);

  Executor& lane_;
  Rng rng_;
  std::set<std::pair<std::uint32_t, std::uint32_t>> disconnected_;
};

}  // namespace queen::sim
