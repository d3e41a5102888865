// Lock and semaphore workload: acquire, renew, release, and pushes guarded by a fencing token.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct LocksPlan {
  std::int64_t clients = 3;
  std::vector<std::uint32_t> limits;  // permits of each lock
  std::int64_t rounds = 5;            // acquisitions per client
  std::int64_t pause_us_max = 300 * kMsUs;
  std::int64_t ttl_seconds_max = 3;
};

LocksPlan draw_locks(Rng& rng, bool small, bool encrypted);
std::unique_ptr<Workload> make_locks(Harness& harness, LocksPlan plan);

}  // namespace queen::sim
