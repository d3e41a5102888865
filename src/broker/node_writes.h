// Implements WriteService by routing each request to its flow.
#pragma once

#include "broker/consume/ack_flow.h"
#include "broker/consume/group_flow.h"
#include "broker/consume/pop_flow.h"
#include "broker/metrics/request_metrics.h"
#include "broker/pipeline/pipeline.h"
#include "broker/pipeline/push_flow.h"

namespace queen::broker {

class NodeWrites final : public WriteService {
 public:
  // The arguments outlive it.
  NodeWrites(const NodeContext& node, Pipeline& pipeline, Reads& reads, RequestMetrics& counts);

  void submit(machine::Command command, Callback<machine::Outcome> done) override;
  void push(machine::Command command, Callback<PushResponse> done) override;
  void ack(machine::Command command, Callback<machine::Outcome> done) override;
  PopId pop(machine::Command command, bool wait, std::int64_t deadline_mono_us,
            Callback<PopResponse> done) override;
  void cancel_pop(PopId id) override { pops_.cancel(id); }
  void release(const std::string& tenant, const std::string& group, Uuid lease_id,
               const PopResponse& response) override {
    pops_.release(tenant, group, lease_id, response);
  }
  void delete_group(std::string tenant, GroupDeletion deletion, Callback<GroupDeleted> done) override {
    groups_.erase(std::move(tenant), std::move(deletion), std::move(done));
  }
  Options options() const override { return {node_.settings.entry_bytes_max, node_.settings.zstd_level}; }

  PopFlow& pops() { return pops_; }

 private:
  const NodeContext& node_;
  Pipeline& pipeline_;
  RequestMetrics& counts_;
  GroupReads group_reads_;
  GroupFlow groups_;
  PushFlow pushes_;
  AckFlow acks_;
  PopFlow pops_;
};

}  // namespace queen::broker
