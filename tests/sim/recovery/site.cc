#include "sim/recovery/site.h"

#include "broker/cluster_service.h"

namespace queen::sim {

RecoverySite::RecoverySite(const HistoryPlan& plan, Trace::Keep keep) : stage(plan, keep) {
  world.on_exit = [](const SimNode&) {};
  stage.peers.histories_may_differ = true;
  NodePlan node = plan.node;
  node.directory = directory_of(0);

  for (std::uint64_t id = 1; id <= plan.cluster->nodes; ++id) {
    Machine& added = *machines.emplace_back(
        std::make_unique<Machine>(world, NodeId{id}, node, plan.cluster->drift_ppm[id - 1]));
    if (placed()) {
      hosts_.emplace_back(stage, added);
    } else {
      stage.groups.front().access.nodes.push_back(&added.node());
    }
    empty_disk(added);
    if (id <= script().founders) continue;

    replica::RaftSettings& settings = added.settings();
    settings.peers = {{NodeId{id}, fmt::format("node-{}:7400", id), fmt::format("node-{}:6632", id)}};
    settings.join = true;
    settings.standby = std::ranges::count(script().standbys, id) > 0;
    added.hold();
  }
}

SimNode* RecoverySite::replica(NodeId id, std::size_t group) {
  SimNode* node = stage.groups[group].access.nodes.at(id.value - 1);
  return *node->alive() && !node->powered_off() ? node : nullptr;
}

placement::Agent* RecoverySite::agent(NodeId id) {
  return placed() && machine(id).history_service() != nullptr ? hosts_.at(id.value - 1).agent() : nullptr;
}

std::string RecoverySite::directory_of(std::size_t group) const {
  return placed() ? stage.tenants.directory_of(kDataDirectory, group) : kDataDirectory;
}

void RecoverySite::send(NodeId id, std::size_t group, ClientRequest request) {
  if (machine(id).history_service() == nullptr) return;
  if (group == 0) return request(machine(id).node(), [](const Delivery&) {});
  hosts_.at(id.value - 1).accept(group, std::move(request), [] {});
}

void RecoverySite::empty_disk(Machine& machine) {
  machine.replace_disk(disk::RamDisk());
  if (placed()) broker::claim_groups(machine.disk(), kDataDirectory, stage.tenants).value();
}

void RecoverySite::kill_all() {
  for (const auto& each : machines) {
    each->crash({.loss = PowerLoss::none});
    each->disk().power_off_after(0);
    each->supervise();
  }
}

replica::ClusterStatus status_of(SimNode& replica) {
  return replica.broker().cluster()->replication().status();
}

}  // namespace queen::sim
