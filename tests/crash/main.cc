#include <gtest/gtest.h>

#include <cstdlib>
#include <string>

#include "crash/long_run.h"

// Setting QUEEN_CRASH_SEED (default 1) or QUEEN_CRASH_POINTS (default 100,000) adds a long run of that many
// crash points from that seed. QUEEN_CRASH_POINTS also adds exhaustive fault injection.
int main(int argc, char** argv) {
  testing::InitGoogleTest(&argc, argv);
  const char* seed = std::getenv("QUEEN_CRASH_SEED");
  const char* points = std::getenv("QUEEN_CRASH_POINTS");
  if (seed != nullptr || points != nullptr) {
    if (points != nullptr) queen::crash::register_every_call();
    queen::crash::register_long_run(seed != nullptr ? std::stoull(seed) : 1,
                                    points != nullptr ? std::stoull(points) : 100'000);
  }
  return RUN_ALL_TESTS();
}
