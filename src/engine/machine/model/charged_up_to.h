// How far the rows that a command adds may take its tenant's memory account.
#pragma once

#include <cstdint>

namespace queen::machine {

// In ascending order.
enum class ChargedUpTo : std::uint8_t {
  limit,
  reserve,    // half as much again, which is for consuming
  unlimited,  // it is needed to free memory, and may add a few rows to do so
};

}  // namespace queen::machine
