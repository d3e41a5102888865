// On the leader, receives the commands of other nodes and submits each attempt at most once. command_router.h
// describes the protocol.
#pragma once

#include <functional>
#include <map>

#include "base/mutex.h"
#include "broker/cluster/broker_message.h"
#include "broker/sequencer/sequencer.h"

namespace queen::broker {

// Thread-safe. An attempt or a query is ignored unless this node leads in the attempt's term. In any other
// term this node cannot know whether the attempt was planned, and the origin learns that from the log.
class CommandIntake {
 public:
  // `admit` submits to this node's sequencer. The referenced objects must outlive the intake.
  CommandIntake(const ReplicaContext& context, Sequencer& sequencer, std::function<void(Pending)> admit)
      : context_(context), sequencer_(sequencer), admit_(std::move(admit)) {}

  // Errors: invalid (the command is malformed).
  Status on_command(NodeId from, const ForwardedCommand& message);
  void on_query(NodeId from, const ForwardQuery& query);

 private:
  enum class Attempt : std::uint8_t {
    may_commit,
    no_effect,  // also an attempt that was queried before it arrived, and is refused if it still does
  };
  struct Session {
    std::uint64_t oldest = 0;
    std::map<std::uint64_t, Attempt> attempts;  // by sequence, from `oldest` on
  };
  Session* session_of(std::uint64_t session, std::uint64_t term) REQUIRES(mutex_);
  bool accept(const ForwardedCommand& message);
  void respond(NodeId to, const machine::Origin& origin, const RequestResult<machine::Outcome>& result);

  const ReplicaContext context_;
  Sequencer& sequencer_;
  const std::function<void(Pending)> admit_;
  Mutex mutex_;
  std::uint64_t term_ GUARDED_BY(mutex_) = 0;
  std::map<std::uint64_t, Session> sessions_ GUARDED_BY(mutex_);  // of that term
};

}  // namespace queen::broker
