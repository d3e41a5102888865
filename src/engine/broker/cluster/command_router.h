// Takes each command of this node to the leader, wherever that is, and has it take effect at most once.
//
// An attempt is valid for one term. If it has effects, the leader records its outcome in the entry, where
// this node finds it when it applies that entry. Once this node has applied an entry of a later term without
// finding it, the attempt can no longer commit, and the command is sent again. See
// docs/internals/cluster.md.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>

#include "base/mutex.h"
#include "broker/cluster/broker_message.h"
#include "broker/sequencer/sequencer.h"

namespace queen::broker {

// Thread-safe; only stop() blocks. No callback runs under its lock.
class CommandRouter {
 public:
  // The references outlive it.
  CommandRouter(const ReplicaContext& context, Sequencer& sequencer);

  // Like Sequencer::submit(), on any node. On success the command has been applied here. Further errors:
  // no_leader (it had no effect), timeout and outcome_unknown (it may have).
  void submit(Pending pending);

  // On the apply thread; see Sequencer::Hooks.
  void on_applied(const replica::LogEntry& entry, const machine::Entry& decoded);
  void on_leadership(bool leading);
  // The leader has changed.
  void on_leader();
  // Errors: invalid.
  Status on_outcome(const ForwardOutcome& message);
  void on_error(const ForwardError& message);

  // Returns the leader's log time minus this node's wall time, or nullopt if this node leads.
  std::optional<std::int64_t> leader_clock_offset_us() const;

  // From now on, commands wait only briefly for a leader.
  void drain();
  // Waits briefly for the commands in progress, then fails them and all later ones.
  void stop();

 private:
  struct Call {
    enum class State : std::uint8_t {
      waiting,    // no attempt can take effect
      local,      // submitted to this node's sequencer
      sending,    // being encoded and sent, without the lock
      forwarded,  // sent to `leader`
      decided,    // `outcome` is known, and waits for apply
    };
    State state = State::waiting;
    std::shared_ptr<machine::Command> command;
    machine::Command* keep = nullptr;
    Callback<machine::Outcome> done;
    Admission::Permit permit;
    std::int64_t deadline_us = 0;
    replica::Cluster::Leader leader;
    std::int64_t next_query_us = 0;
    std::optional<machine::Outcome> outcome;
  };
  using CallPtr = std::shared_ptr<Call>;
  using Sequence = std::uint64_t;

  void attempt(Sequence previous);
  void submit_here(Sequence sequence, Call& call, Admission::Permit permit);
  void forward(const ForwardedCommand& header, Call& call, NodeId leader);
  void on_failed_attempt(Sequence sequence, const RequestError& error);
  void finish(Sequence sequence, RequestResult<machine::Outcome> result);
  void retry_waiting();
  bool superseded(const Call& call) const REQUIRES(mutex_);

  void schedule_tick() REQUIRES(mutex_);
  void tick();
  std::optional<RequestError> reason_to_give_up() const;
  void query_leader();
  void fail_calls(const std::optional<RequestError>& all);

  const ReplicaContext context_;
  Sequencer& sequencer_;
  const std::uint64_t session_;
  std::atomic<std::int64_t> leader_clock_offset_us_{0};
  std::atomic<bool> leading_{false};

  mutable Mutex mutex_;
  std::map<Sequence, CallPtr> calls_ GUARDED_BY(mutex_);  // by the sequence of the current attempt
  std::multimap<EntryIndex, Sequence> decided_ GUARDED_BY(mutex_);
  Sequence last_sequence_ GUARDED_BY(mutex_) = 0;
  struct {
    EntryIndex index;
    std::uint64_t term = 0;
  } applied_ GUARDED_BY(mutex_);
  // From then on, no call waits while there is no leader.
  std::int64_t give_up_us_ GUARDED_BY(mutex_) = INT64_MAX;
  bool tick_scheduled_ GUARDED_BY(mutex_) = false, stopped_ GUARDED_BY(mutex_) = false;
};

}  // namespace queen::broker
