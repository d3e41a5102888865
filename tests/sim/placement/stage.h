// What the nodes of a history with placement share: the networks, and what is known about each Raft group.
#pragma once

#include <deque>

#include "broker/tenant_groups.h"
#include "placement/map.h"
#include "sim/cluster/machine.h"
#include "sim/plan.h"

namespace queen::sim {

struct PlacementStage {
  PlacementStage(const HistoryPlan& history, Trace::Keep keep);

  // The checks of these four assume that a group has one history, so a plan with a recovery skips them.

  // Checks the membership of an open replica, and keeps it if it is the newest.
  void observe(std::size_t group, SimNode& replica);
  // The same for every open replica.
  void observe_all();
  void on_created(std::size_t group, NodeId node);
  void on_deleted(std::size_t group, NodeId node);

  const HistoryPlan plan;
  const std::unique_ptr<crypto::PayloadCipher> cipher;  // null unless the plan is encrypted
  broker::TenantGroups tenants;
  Scheduler scheduler;
  Trace trace;
  SimClock clock{scheduler, 0};
  SimExecutor network_lane{scheduler, clock, "network"}, client_lane{scheduler, clock, "clients"};
  SimBucket bucket;
  Network network{scheduler, network_lane};
  PeerNetwork peers{scheduler, clock, trace};
  ClusterCounts counts;

  struct Group {
    Group(Trace& trace, ClusterCounts& counts) : observer(trace, access, counts) {}
    ClusterAccess access;  // has an item for each node, and in the end for each replica
    ClusterObserver observer;
    replica::Membership membership;  // the newest that was seen
  };
  std::deque<Group> groups;
  placement::Map map;  // the newest that any node has seen

  // Requests are functions, so the relay carries their position here.
  struct Relayed {
    ClientRequest request;
    Delivery response = nullptr;
    bool ran = false, refused = false;
  };
  std::deque<Relayed> relayed;
};

}  // namespace queen::sim
