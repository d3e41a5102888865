// How far the rows that a command adds may raise its tenant's memory usage.
#pragma once

#include <cstdint>

namespace queen::machine {

// In ascending order.
enum class ChargedUpTo : std::uint8_t {
  limit,      // up to the tenant's limit
  reserve,    // up to one and a half times the limit, so that a tenant at its limit can still consume
  unlimited,  // for a command that is needed to free memory, and may add a few rows to do so
};

}  // namespace queen::machine
