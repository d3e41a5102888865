// The sink's way to its broker, which is slow, fails and loses answers, as that of a follower will.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "sim/runtime/world.h"
#include "sink/broker_port.h"

namespace queen::sim {

struct BrokerFaults {
  std::int64_t delay_us_max = 0;  // of a call, and of its answer
  std::uint64_t failed_pct = 0;   // of calls: half of them were carried out
};

// What the ways of all sinks and lives of a node share.
struct BrokerWays {
  BrokerFaults faults;
  std::uint32_t page_rows_max = 1000;  // of discovery
  // What the broker answered, whether it arrives or not.
  std::function<void(const std::string& queue, const sink::ChangedRow&)> on_row;
  std::function<void(const std::string& queue, const std::string& partition, const sink::FetchedEntry&)>
      on_read;
};

// Calls wait on `lane`, which is stopped before the broker behind `port` goes.
std::unique_ptr<sink::BrokerPort> make_broker_way(World& world, BrokerWays& ways, Executor& lane,
                                                  std::unique_ptr<sink::BrokerPort> port);

}  // namespace queen::sim
