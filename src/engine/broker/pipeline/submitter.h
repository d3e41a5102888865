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
  // `send` is Pipeline::submit(). `context` must outlive the Submitter.
  Submitter(const ReplicaContext& context, std::function<void(Pending)> send)
      : context_(context), send_(std::move(send)) {}

  const ReplicaContext& context() const { return context_; }
  UnreadableQueues& unreadable_queues() const { return unreadable_queues_; }
  Uuid new_request_id() const { return make_uuid_v7(context_.clock.wall_us(), context_.random); }

  // Submits `command`. If the planner asks for append rows that were evicted from memory, reads them from the
  // log or the lake and submits the command again, as often as needed. If `give_up` returns true before that
  // ends, the result is the outcome that asks for rows. `command` is borrowed until the task ends, and is
  // valid afterwards only if the result has an outcome.
  OutcomeTask run(machine::Command& command, std::function<bool()> give_up = nullptr) const;
  // Runs one step of a longer request: passes a copy of the command, with a new request id, to run().
  OutcomeTask run_step(machine::Command step) const;
  // Returns an awaitable that submits a command once. Use it only for commands that never need rows that were
  // evicted from memory. The command is freed as soon as it is planned.
  auto run_once(machine::Command&& command) const {
    return completion<RequestResult<machine::Outcome>>(
        [this, &command](auto done) { send_({std::move(command), std::move(done)}); });
  }
  // Like run_once(), for a caller that has something better to do after `retry` than to send the same again.
  auto try_once(machine::Command&& command) const {
    return completion<RequestResult<machine::Outcome>>([this, &command](auto done) {
      send_({.command = std::move(command), .done = std::move(done), .caller_retries = true});
    });
  }
  // Ends once reads on this node include every write that was acknowledged before this call. A deadline of 0
  // means no deadline.
  Task<RequestResult<void>> barrier(std::int64_t deadline_mono_us = 0) const;

 private:
  const ReplicaContext& context_;
  const std::function<void(Pending)> send_;
  mutable UnreadableQueues unreadable_queues_{context_};
};

// The acks of an AckCommand or a TransactionCommand; empty for other commands.
std::span<machine::AckCommand> acks_of(machine::Command& command);

// Returns the result for a command that is refused before it reaches the planner: `error` itself or, for a
// transaction, a rollback with the text of `error`.
RequestResult<machine::Outcome> refusal_of(const machine::Command& command, RequestError error);

}  // namespace queen::broker
