// What the plan of a history with placement has in addition to that of a cluster.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace queen::sim {

// Nodes 1 to 3 found the cluster, and 4 to 6 are added. A seventh is a standby.
inline constexpr std::size_t kFounders = 3, kStandbyNode = 7;
// The group of the default tenant, which the Kafka listener and the sink serve.
inline constexpr std::size_t kDefaultGroup = 1;
// Moves take any time, so the times of faults from here on count from the start of the last order, a drain.
inline constexpr std::int64_t kLastOrderUs = 3'000'000;

struct PlacementPlan {
  // What the operator does once the nodes are added.
  enum class Order : std::uint8_t {
    drain,           // and remove, as with the next two
    drain_dead,      // after a power cut from which the node does not return
    drain_receiver,  // a node that is receiving a replica, if there is one
    cancel_drain,    // starts a drain and cancels it
    empty,           // a member loses its disk and restarts
  };
  std::size_t groups = 2;          // besides the directory group
  std::vector<std::string> zones;  // of each node
  std::vector<Order> orders;
  std::int64_t report_us = 0;
  std::int64_t dead_us = 0;  // how long a dead node keeps its files after it is drained
};

}  // namespace queen::sim
