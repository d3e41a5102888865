// The settings of placement.
#pragma once

#include <optional>
#include <string>

namespace queen::config {
class Reader;
}

namespace queen::placement {

struct Settings {
  std::uint32_t replicas = 3;       // the voters of each group
  std::uint32_t replicas_max = 63;  // the most replicas on this node, not counting the directory group
  std::string zone{};               // empty = this node shares its zone with no other
  bool standby = false;             // this node holds only learners
  std::int64_t report_us = 500'000;
};

// Returns nullopt unless placement is on. `groups` counts the groups that hold tenants.
std::optional<Settings> read_settings(config::Reader& in, std::size_t groups);

}  // namespace queen::placement
