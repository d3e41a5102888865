// Asks the HTTP ports of a cluster's members whether they run. A node that does not respond on its peer port
// may only be cut off, and a recovery would then displace the writes that it goes on acknowledging.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "cli/framework/command.h"

namespace queen::cli {

inline constexpr Option kForceRecovery{"--force", Type::flag,
                                       "Even if members still run; what they have acknowledged is set aside"};

struct RunningMember {
  std::string http_address;
  std::set<std::int64_t> groups_with_leader;
};

// Returns, by node id, those of the nodes in `http_addresses` that respond there under that id. Asks all at
// once, for at most a few seconds, and sends no credentials.
std::map<std::int64_t, RunningMember> find_running_members(
    const std::map<std::int64_t, std::string>& http_addresses);

// Returns the message with which a recovery of `group` is refused because `member` runs.
std::string refusal_of_recovery(std::int64_t group, std::int64_t node, const RunningMember& member);

}  // namespace queen::cli
