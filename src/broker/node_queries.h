// Implements QueryService on this node's store and logs.
#pragma once

#include "broker/node_context.h"
#include "broker/pipeline/submit.h"
#include "broker/query/append_waits.h"
#include "broker/query/reads.h"
#include "broker/query/state/state_reads.h"

namespace queen::broker {

class NodeQueries final : public QueryService {
 public:
  // `node` outlives it.
  NodeQueries(const NodeContext& node, Submit submit)
      : node_(node),
        submit_(std::move(submit)),
        reads_(node.store, node.logs, node.clock, node.settings.cipher),
        state_(node.store) {}

  RequestResult<std::vector<FetchEntryResponse>> fetch(const std::string& tenant,
                                                       std::span<const FetchEntry> entries) override {
    return reads_.fetch(tenant, entries);
  }
  RequestResult<std::vector<OffsetEntryResponse>> offsets(const std::string& tenant,
                                                          std::span<const OffsetEntry> entries) override {
    return reads_.offsets(tenant, entries);
  }
  ChangedResponse changed(const std::string& tenant, std::span<const ChangedEntry> entries) override {
    return reads_.changed(tenant, entries);
  }
  const StateReads& state() const override { return state_; }
  WaitId on_append(const std::string& tenant, std::vector<std::string> queues,
                   UniqueFunction<void()> wake) override {
    return append_waits_.add(tenant, std::move(queues), std::move(wake));
  }
  void cancel_wait(WaitId id) override { append_waits_.cancel(id); }
  void barrier(Callback<void> done) override {
    submit_(internal_command(machine::BarrierCommand{}, node_.clock, node_.random),
            [done = std::move(done)](const RequestResult<machine::Outcome>& outcome) mutable {
              if (!outcome) return done(tl::unexpected(outcome.error()));
              done({});
            });
  }
  void post(UniqueFunction<void()> work) override { node_.threads.readers->post(std::move(work)); }

  Reads& reads() { return reads_; }
  // Run the on_append() callbacks of one queue, or of all.
  void wake(const QueueName& queue) {
    for (auto& callback : append_waits_.wake(queue)) callback();
  }
  void wake_all() {
    for (auto& callback : append_waits_.wake_all()) callback();
  }

 private:
  const NodeContext& node_;
  const Submit submit_;
  Reads reads_;
  StateReads state_;
  AppendWaits append_waits_;
};

}  // namespace queen::broker
