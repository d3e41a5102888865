// The machines of a recovery history, with or without placement.
#pragma once

#include "replica/cluster.h"
#include "sim/placement/host.h"

namespace queen::sim {

class RecoverySite {
 public:
  // Only the founders boot. The other machines are held. Set `world.on_log` before any runs.
  RecoverySite(const HistoryPlan& plan, Trace::Keep keep);

  const RecoveryScript& script() const { return *stage.plan.recovery; }
  std::size_t groups() const { return stage.groups.size(); }
  bool placed() const { return groups() > 1; }
  std::int64_t now_us() const { return stage.scheduler.now_us(); }
  Task<void> sleep(std::int64_t us) { return sleep_for(stage.client_lane, us); }

  Machine& machine(NodeId id) { return *machines.at(id.value - 1); }
  // These two return null unless it is running.
  SimNode* replica(NodeId id, std::size_t group);
  placement::Agent* agent(NodeId id);
  std::string directory_of(std::size_t group) const;

  // Gives `request` to a node, which may relay it. Does nothing if the node is down.
  void send(NodeId id, std::size_t group, ClientRequest request);
  // The node must be down.
  void empty_disk(Machine& machine);
  void kill_all();

  PlacementStage stage;
  Machine::World world{stage.scheduler, stage.network_lane, stage.bucket,
                       stage.trace,     stage.peers,        stage.groups.front().observer,
                       stage.counts};
  Machines machines;

 private:
  SimHosts hosts_;  // empty without placement
};

replica::ClusterStatus status_of(SimNode& replica);

}  // namespace queen::sim
