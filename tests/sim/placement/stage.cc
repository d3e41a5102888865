#include "sim/placement/stage.h"

#include "broker/cluster_service.h"
#include "sim/history.h"

namespace queen::sim {

PlacementStage::PlacementStage(const HistoryPlan& history, Trace::Keep keep)
    : plan(history),
      cipher(plan.encrypted ? std::move(*crypto::PayloadCipher::from_hex(kEncryptionKey)) : nullptr),
      tenants(plan.placement->groups + 1, kFounders),
      scheduler(plan.seed ^ plan.salt << 48),
      trace(scheduler, keep) {
  if (tenants.count() > kDefaultGroup) tenants.pin(std::string(kDefaultTenant), kDefaultGroup);
  scheduler.set_step_us_max(plan.cluster->step_us_max);
  scheduler.set_stall_us_max(plan.stall_us_max);
  bucket.faults = plan.bucket;
  bucket.draw_paging(plan.seed);
  peers.faults = plan.cluster->network;
  map.groups.resize(tenants.count());
  for (std::size_t number = 0; number < tenants.count(); ++number) {
    Group& group = groups.emplace_back(trace, counts);
    if (plan.recovery) group.observer.disable();
    group.access.timeout_us = plan.node.request_us + 100 * kMsUs;
    group.access.listeners = &groups.front().access.nodes;
    group.access.haste = plan.cluster->haste;
    peers.on_send.at(number) = std::bind_front(&ClusterObserver::on_send, &group.observer);
  }
}

void PlacementStage::observe(std::size_t group, SimNode& replica) {
  if (plan.recovery) return;
  replica::Membership seen = replica.broker().cluster()->replication().status().membership;
  replica::Membership& newest = groups[group].membership;
  if (seen.cluster_id != 0 && newest.cluster_id != 0 && seen.cluster_id != newest.cluster_id)
    trace.violate("a group is founded once", "group {}", group);
  if (seen.is_voter(NodeId{kStandbyNode})) trace.violate("a standby never votes", "group {}", group);
  if (seen.index > newest.index) newest = std::move(seen);
}

void PlacementStage::observe_all() {
  for (std::size_t group = 0; group < groups.size(); ++group)
    for (SimNode* replica : groups[group].access.nodes)
      if (replica->up()) observe(group, *replica);
}

// Erasures wait only for the replicas in the map.
void PlacementStage::on_created(std::size_t group, NodeId node) {
  if (plan.recovery) return;
  groups[group].observer.on_data_lost(node);
  if (map.groups[group].on(node) == nullptr)
    trace.violate("the map lists every replica", "node {} creates one of group {}", node.value, group);
}

void PlacementStage::on_deleted(std::size_t group, NodeId node) {
  counts.add(ClusterEvent::replica_deleted);
  observe_all();
  if (const replica::Membership& newest = groups[group].membership; newest.find(node) != nullptr)
    trace.violate("no replica of a member is deleted", "node {} is in membership {} of group {}", node.value,
                  newest.index.value, group);
}

}  // namespace queen::sim
