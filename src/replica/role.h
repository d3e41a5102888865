// The role of a node in replication.
#pragma once

#include <cstdint>
#include <string_view>

namespace queen::replica {

enum class Role : std::uint8_t { leader, follower, learner, candidate, stopped };
std::string_view name_of(Role role);

}  // namespace queen::replica
