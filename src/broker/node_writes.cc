#include "broker/node_writes.h"

#include <fmt/format.h>

#include "broker/pipeline/queue_deletion.h"
#include "broker/pipeline/tenant_purge.h"
#include "broker/query/browse/dead_letters.h"

namespace queen::broker {
namespace {

std::uint64_t payload_bytes_max(const Settings& settings) {
  if (settings.admit_bytes_max == 0) return settings.entry_bytes_max;
  return std::min(settings.entry_bytes_max, settings.admit_bytes_max);
}

}  // namespace

NodeWrites::NodeWrites(const NodeContext& node, Pipeline& pipeline, Reads& reads, RequestMetrics& counts)
    : node_(node),
      pipeline_(pipeline),
      counts_(counts),
      group_reads_(node.store, node.logs, node.clock),
      groups_(pipeline.direct(), {group_reads_, reads.cold(), *node.threads.readers,
                                  *node.threads.admin_readers, node.clock, node.random}),
      pushes_(pipeline.admitted(), reads, *node.threads.readers, node.clock, node.random),
      acks_([&pipeline](Pending pending) { pipeline.admit(std::move(pending)); }, reads,
            *node.threads.readers, node.settings.entry_bytes_max, payload_bytes_max(node.settings)),
      pops_({pipeline.direct(), [&pipeline] { return pipeline.log_time_offset_us(); }, acks_, reads,
             *node.settings.responses, *node.threads.readers, *node.threads.timers, node.clock, node.random},
            node.log) {}

void NodeWrites::submit(machine::Command command, Callback<machine::Outcome> done) {
  if (std::holds_alternative<machine::DeadLetterDeleteCommand>(command.body))
    return delete_dead_letters(pipeline_.direct(), std::move(command), node_.clock, node_.random,
                               std::move(done));
  if (std::holds_alternative<machine::TenantPurgeCommand>(command.body))
    return purge_tenant({pipeline_.direct(), node_.store, node_.clock, node_.random}, std::move(command),
                        std::move(done));
  if (!std::holds_alternative<machine::PushCommand>(command.body) &&
      machine::estimated_bytes(command) > node_.settings.entry_bytes_max) {
    return done(tl::unexpected(RequestError{
        "bad_request", fmt::format("the request ({} bytes) exceeds QUEEN_RAFT_ENTRY_MAX_BYTES ({})",
                                   machine::estimated_bytes(command), node_.settings.entry_bytes_max)}));
  }
  if (std::holds_alternative<machine::QueueDeleteCommand>(command.body))
    return delete_queue(pipeline_.direct(), std::move(command), node_.clock, node_.random, std::move(done));
  if (std::holds_alternative<machine::SeekCommand>(command.body))
    return groups_.seek(std::move(command), std::move(done));
  if (std::holds_alternative<machine::SubscribeCommand>(command.body))
    return groups_.subscribe(std::move(command), std::move(done));
  auto counted = counts_.other(command, std::move(done));
  pipeline_.admit({std::move(command), std::move(counted)});
}

void NodeWrites::push(machine::Command command, Callback<PushResponse> done) {
  auto counted = counts_.push(command, std::move(done));
  pushes_.push(std::move(command), std::move(counted));
}

void NodeWrites::ack(machine::Command command, Callback<machine::Outcome> done) {
  auto counted = counts_.ack(command, std::move(done));
  if (!node_.settings.raft || !acks_.reads_payloads(command))
    return acks_.ack(std::move(command), std::move(counted));
  // The message may have been popped through another node, and this one must know the lease to find it.
  machine::Command barrier = internal_command(machine::BarrierCommand{}, node_.clock, node_.random);
  barrier.deadline_mono_us = command.deadline_mono_us;
  pipeline_.submit({std::move(barrier), [this, command = std::move(command), done = std::move(counted)](
                                            const RequestResult<machine::Outcome>& caught_up) mutable {
                      if (!caught_up) return done(tl::unexpected(caught_up.error()));
                      acks_.ack(std::move(command), std::move(done));
                    }});
}

WriteService::PopId NodeWrites::pop(machine::Command command, bool wait, std::int64_t deadline_mono_us,
                                    Callback<PopResponse> done) {
  auto counted = counts_.pop(command, std::move(done));
  return pops_.pop(std::move(command), wait, deadline_mono_us, std::move(counted));
}

}  // namespace queen::broker
