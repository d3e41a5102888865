// Implements AdminService, and assembles the health report from the parts of the node.
#pragma once

#include "broker/dead_letters.h"
#include "broker/group_reads.h"
#include "broker/leader/leader_tasks.h"
#include "broker/maintenance/maintenance.h"
#include "broker/pop_flow.h"
#include "broker/resource_reads.h"
#include "broker/traces.h"

namespace queen::broker {

class NodeAdmin final : public AdminService {
 public:
  struct Sources {
    Pipeline& pipeline;
    Reads& reads;
    const PopFlow& pops;
    const LeaderTasks& leader;
    const Maintenance& maintenance;
    const Meter& meter;
  };
  // `node` and the sources outlive it.
  NodeAdmin(const NodeContext& node, Sources sources);

  QueuesAnswer queues(const std::string& tenant, QueueDetail detail) override {
    return sources_.reads.queues(tenant, detail);
  }
  Resources& resources() override { return resources_; }
  Groups& groups() override { return groups_; }
  const DeadLetters& dead_letters() const override { return dead_letters_; }
  const Traces& traces() const override { return traces_; }
  const Meter& meter() const override { return sources_.meter; }
  Health health() override;
  void post(UniqueFunction<void()> work) override { node_.threads.admin_readers->post(std::move(work)); }

 private:
  void add_warnings(Health& out) const;

  const NodeContext& node_;
  const Sources sources_;
  ResourceReads resources_;
  GroupReads groups_;
  DeadLetters dead_letters_;
  Traces traces_;
};

}  // namespace queen::broker
