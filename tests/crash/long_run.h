// Optional long-running tests, which main.cc registers on request.
#pragma once

#include <cstdint>

namespace queen::crash {

// Adds the test CrashPoints.LongSeededRun, which runs seeds `seed`, `seed` + 1, ... until it has checked
// `points` crash points.
void register_long_run(std::uint64_t seed, std::uint64_t points);

// Adds the test Faults.EveryCallOfEveryOperation, which fails every disk call instead of a sample.
void register_every_call();

}  // namespace queen::crash
