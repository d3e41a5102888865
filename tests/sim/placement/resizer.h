// The operator of a cluster with placement: adds nodes, and then carries out the plan's orders.
#pragma once

#include "sim/placement/host.h"

namespace queen::sim {

class Resizer {
 public:
  // Both outlive it.
  Resizer(PlacementStage& stage, SimHosts& hosts)
      : stage_(stage), hosts_(hosts), rng_(stage.plan.seed, "resizer") {}

  // Runs on the clients' lane, whatever faults occur meanwhile.
  Task<void> run();
  const std::string& step() const { return step_; }
  bool began_last_order() const { return orders_begun_ == stage_.plan.placement->orders.size(); }
  // The nodes that have been added and not removed.
  const std::vector<SimHost*>& members() const { return members_; }
  // Returns nothing if no move is running or due, and every replica is ready.
  std::string obstacle_to_rest();

 private:
  using Order = PlacementPlan::Order;

  Task<void> add(SimHost& host);
  Task<void> drain(Order order);
  Task<void> empty();
  Task<void> set_draining(NodeId id, bool draining);
  Task<void> change_members(replica::MemberChange::Kind kind, NodeId id);
  Task<void> repeat(std::string what, std::function<Task<bool>(SimHost&)> attempt);
  Task<void> await_rest();
  Task<void> poll(std::string what);
  SimHost& choose(Order order);
  bool is_founded_everywhere(std::size_t group) const;
  bool holds(NodeId id, placement::ReplicaState state) const;

  PlacementStage& stage_;
  SimHosts& hosts_;
  Rng rng_;
  std::vector<SimHost*> members_;
  SimHost* dead_ = nullptr;
  std::size_t orders_begun_ = 0;
  std::string step_;
};

}  // namespace queen::sim
