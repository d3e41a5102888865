// Idempotent and transactional Kafka producers, which speak the wire protocol to the listener.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

// A sink mirrors these. A third topic has its records deleted.
inline constexpr std::array<const char*, 2> kMirroredTopics = {"numbered", "keyed"};

struct KafkaPlan {
  std::int64_t idempotent = 1, transactional = 1;  // producers
  std::int64_t rounds = 6;                         // of each
  std::int64_t pause_us_max = 0;
};

std::unique_ptr<Workload> make_kafka(Harness& harness, KafkaPlan plan);

}  // namespace queen::sim
