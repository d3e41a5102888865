// The settings of the Kafka listener. settings.cc describes each.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "kafka/bounds.h"

namespace queen::config {
class Reader;
}

namespace queen::kafka {

// Java clients derive further ids from that of a node, downwards from 2^31.
inline constexpr std::uint64_t kBrokerIdMax = 1'000'000'000;

struct Settings {
  std::uint16_t port = 9092;
  std::string advertised_host;        // empty: see NodeDirectory
  std::uint16_t advertised_port = 0;  // 0: the port that is bound
  bool auto_create_topics = true;
  std::int32_t default_partitions = 1;
  std::int64_t group_initial_delay_us = 3'000'000;
  Bounds bounds = {};
};

// Returns nullopt unless QUEEN_KAFKA_EMBEDDED is true.
std::optional<Settings> read_settings(config::Reader& in);

}  // namespace queen::kafka
