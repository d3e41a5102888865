// Implements AdminService, and assembles the health report from the parts of the node.
#pragma once

#include "broker/backup/snapshot_source.h"
#include "broker/consume/pop_flow.h"
#include "broker/leader/leader_tasks.h"
#include "broker/maintenance/maintenance.h"
#include "broker/query/browse/dead_letters.h"
#include "broker/query/browse/traces.h"
#include "broker/query/stats/group_reads.h"
#include "broker/query/stats/resource_reads.h"

namespace queen::broker {

class NodeAdmin final : public AdminService {
 public:
  struct Sources {
    Pipeline& pipeline;
    QueryService& queries;
    Reads& reads;
    const PopFlow& pops;
    const LeaderTasks& leader;
    const Maintenance& maintenance;
    const Metrics& metrics;
  };
  // `node` and the sources outlive it.
  NodeAdmin(const NodeContext& node, Sources sources);

  QueuesResponse queues(const std::string& tenant, QueueDetail detail) override {
    return sources_.reads.queues(tenant, detail);
  }
  Resources& resources() override { return resources_; }
  Groups& groups() override { return groups_; }
  const DeadLetters& dead_letters() const override { return dead_letters_; }
  const Traces& traces() const override { return traces_; }
  const Metrics& metrics() const override { return sources_.metrics; }
  Health health() override;
  SnapshotSource* snapshots() override { return &snapshots_; }
  void post(UniqueFunction<void()> work) override { node_.threads.admin_readers->post(std::move(work)); }

 private:
  void add_warnings(Health& out) const;

  const NodeContext& node_;
  const Sources sources_;
  ResourceReads resources_;
  GroupReads groups_;
  DeadLetters dead_letters_;
  Traces traces_;
  SnapshotSource snapshots_{node_, sources_.pipeline, sources_.queries};
};

}  // namespace queen::broker
