// A model of the PostgreSQL server that sinks write to. It has their progress rows, and in place of tables a
// list of the messages that each sink has committed. What a mode's SQL makes of a message is not modelled.
#pragma once

#include "postgres/sink/database.h"
#include "sim/postgres/link.h"
#include "sim/workloads/workload.h"

namespace queen::sim::pg {

// The target rejects a message with this in its payload, until an operator has repaired its schema.
inline constexpr std::string_view kPoison = "poison";

struct Written {
  std::string partition;
  std::uint64_t offset = 0;
  std::int64_t created_us = 0;
  std::string json;
};

struct Target {
  explicit Target(std::uint64_t seed) : host(seed, "target database") {}

  struct Row {
    postgres::Progress progress;
    std::weak_ptr<Link> locked_by;
  };

  Host host;
  bool rejects_poison = true;
  std::map<std::pair<std::string, Uuid>, Row> progress;  // by sink and partition
  std::map<std::string, std::vector<Written>> written;   // by sink, in the order of the commits
};

std::unique_ptr<postgres::SinkDatabase> make_sink_session(Harness& harness, Target& target, std::string sink,
                                                          std::shared_ptr<Link> link);

}  // namespace queen::sim::pg
