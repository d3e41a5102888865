// Lets coroutines run commands through the write pipeline.
#pragma once

#include <functional>
#include <span>

#include "broker/pipeline/submit.h"
#include "broker/pipeline/unreadable_queues.h"
#include "broker/replica_context.h"
#include "broker/sequencer/command_queue.h"

namespace queen::broker {

// Thread-safe. A coroutine continues on the thread that completes its command, usually the apply thread.
class Submitter {
 public:
  // `send` is Pipeline::submit(). `context` outlives it.
  Submitter(const ReplicaContext& context, std::function<void(Pending)> send)
      : context_(context), send_(std::move(send)) {}

  const ReplicaContext& context() const { return context_; }
  UnreadableQueues& unreadable_queues() const { return unreadable_queues_; }
  Uuid new_request_id() const { return make_uuid_v7(context_.clock.wall_us(), context_.random); }

  // Submits `command`, and again for as long as the planner asks for append rows that were evicted from RAM,
  // which are read from the log in between. If `give_up` returns true first, the result is that request for
  // rows. `command` is borrowed until the task ends, and is valid afterwards only if the result has an
  // outcome.
  OutcomeTask run(machine::Command& command, std::function<bool()> give_up = nullptr) const;
  // Like run(), on a copy with a new request id.
  OutcomeTask run_step(machine::Command step) const;
  // For co_await: submits a command that never needs evicted rows. It is freed as soon as it is planned.
  auto run_once(machine::Command&& command) const {
    return completion<RequestResult<machine::Outcome>>(
        [this, &command](auto done) { send_({std::move(command), std::move(done)}); });
  }
  // See QueryService::barrier(). A deadline of 0 is none.
  Task<RequestResult<void>> barrier(std::int64_t deadline_mono_us = 0) const;

 private:
  const ReplicaContext& context_;
  const std::function<void(Pending)> send_;
  mutable UnreadableQueues unreadable_queues_{context_};
};

// The acks of an AckCommand or a TransactionCommand; empty for other commands.
std::span<machine::AckCommand> acks_of(machine::Command& command);

// The result of a command that is not submitted: `error`, or for a transaction, a rollback with its text.
RequestResult<machine::Outcome> refusal_of(const machine::Command& command, RequestError error);

}  // namespace queen::broker
