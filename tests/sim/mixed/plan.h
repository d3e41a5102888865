// A mixed history uses all features on the same few partitions (docs/internals/simulation.md). Its clients
// run scripts. A script is a list of steps, and a step names an actor, which uses one feature once.
#pragma once

#include "sim/workloads/workload.h"

namespace queen::sim {

struct MixedPlan {
  // Each is also a Kafka topic.
  struct Queue {
    std::string name;
    bool keyed = false;
    std::vector<std::string> partitions = {};
  };
  struct Step {
    std::int64_t pause_us = 0;  // before it
    std::string actor;          // see actors()
    PartitionName where;
    std::string group;
  };
  using Script = std::vector<Step>;

  std::vector<Queue> queues;
  std::vector<Script> scripts;  // they run at the same time
  // If a step has made a backup, it is restored after the history, and this runs on the restored node.
  Script after_restore;
  std::int64_t restored_sink_away_us = 0;
  bool has_limits = false;    // a script uses limit_actors()
  bool disks_return = false;  // see the function of this name
  bool disks_rot = false;     // a backup may have damage that its node has not noticed
  bool avro = false;          // most values are Avro, and the sink decodes them

  // These number the steps of all scripts, and then those of `after_restore`.
  std::size_t steps() const;
  bool erase_step(std::size_t number);
};
// Returns several lines.
std::string to_string(const MixedPlan& plan);

// `settings` are those of the nodes.
std::unique_ptr<Workload> make_mixed(Harness& harness, MixedPlan plan, NodePlan settings);

}  // namespace queen::sim
