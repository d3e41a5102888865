// What the result of a command counts against the response budget.
#pragma once

#include <cstdint>

#include "machine/model/commands.h"

namespace queen::machine {

// Returns bytes. A result that is recorded for another node is also copied into the entry, the log and the
// message to each follower.
inline std::uint64_t result_charge(const Outcome& outcome) {
  constexpr std::uint64_t kRecordedCopies = 5;
  return result_bytes(outcome) * (outcome.recorded ? kRecordedCopies : 1);
}

}  // namespace queen::machine
