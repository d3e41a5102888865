// How far the rows that a command adds may raise its tenant's memory usage.
#pragma once

#include <cstdint>

namespace queen::machine {

// The levels of memory usage up to which a command may add rows, from the strictest to the most permissive.
enum class ChargedUpTo : std::uint8_t {
  limit,      // the command may add data until the tenant reaches its memory quota
  reserve,    // may add data up to 1.5 times the memory quota, so a tenant at its quota can still consume
  unlimited,  // ignores the memory quota; for a command that frees memory, and may add a few rows to do so
};

}  // namespace queen::machine
