// The settings of placement.
#pragma once

#include <optional>
#include <string>

namespace queen::config {
class Reader;
}

namespace queen::placement {

// The default of QUEEN_RAFT_GROUPS. Their 24 replicas spread evenly over 3, 4, 6, 8 or 12 nodes. More groups
// would leave each a smaller share of a small cluster's caches.
inline constexpr std::size_t kDefaultGroups = 8;

struct Settings {
  std::uint32_t replicas = 3;       // the voters of each group
  std::uint32_t replicas_max = 63;  // the most replicas on this node, not counting the directory group
  std::string zone{};               // empty = this node shares its zone with no other
  std::int64_t report_us = 500'000;
};

// Returns nullopt unless placement is on. `groups` counts the groups that hold tenants.
std::optional<Settings> read_settings(config::Reader& in, std::size_t groups);

}  // namespace queen::placement
