// On the leader, receives the commands of other nodes and submits each attempt at most once. command_router.h
// describes the protocol.
#pragma once

#include <functional>
#include <map>

#include "base/mutex.h"
#include "broker/cluster/broker_message.h"
#include "broker/sequencer/sequencer.h"

namespace queen::broker {

// Receives the commands that other nodes forward to the leader, and their queries about them. Each names a
// Raft term, and is ignored unless this node leads in that term. For any other term this node cannot know
// whether the command entered the log; the sender finds that out as it applies the log. Thread-safe.
class CommandIntake {
 public:
  // `admit` submits to this node's sequencer. The referenced objects must outlive the intake.
  CommandIntake(const ReplicaContext& context, Sequencer& sequencer, std::function<void(Pending)> admit)
      : context_(context), sequencer_(sequencer), admit_(std::move(admit)) {}

  // Submits a command that another node has forwarded. Errors: invalid (the command is malformed).
  Status on_command(NodeId from, const ForwardedCommand& message);
  void on_query(NodeId from, const ForwardQuery& query);

 private:
  enum class Attempt : std::uint8_t {
    may_commit,
    // The forwarded command changed nothing. A command also gets this state if its sender's query about it
    // arrives first. The sender is told that it was lost, so it is refused if it arrives later.
    no_effect,
  };
  struct Session {
    std::uint64_t oldest = 0;
    // The state of each forwarded command by its sequence number, from `oldest` on.
    std::map<std::uint64_t, Attempt> attempts;
  };
  Session* session_of(std::uint64_t session, std::uint64_t term) REQUIRES(mutex_);
  bool accept(const ForwardedCommand& message);
  void respond(NodeId to, const machine::Origin& origin, const RequestResult<machine::Outcome>& result);

  const ReplicaContext context_;
  Sequencer& sequencer_;
  const std::function<void(Pending)> admit_;
  Mutex mutex_;
  std::uint64_t term_ GUARDED_BY(mutex_) = 0;
  // The processes that have forwarded commands in `term_`, by their session id.
  std::map<std::uint64_t, Session> sessions_ GUARDED_BY(mutex_);
};

}  // namespace queen::broker
