// Takes each command of this node to the leader, wherever that is, and has it take effect at most once.
//
// A forwarded command may get no response, because a connection broke or the leader died. Sending it again
// could apply it twice, and not sending it would turn every election into errors for clients. The rule is
// that a command is sent again only when its previous attempt is known to have no effect, now or later.
//
// An attempt is identified by this process's random session and a sequence number, and names the term of the
// leader that it is sent to. The leader plans it only in that term, and only once (command_intake.h). If the
// command has effects, the leader records its outcome in the entry, where this node finds it when it applies
// that entry, even if the leader has died. An attempt is therefore known to have failed in three cases:
// - The leader responds with an error.
// - This node asks about an overdue attempt, and the leader has not received it or planned it without
//   effects. The leader says so, and from then on refuses the attempt if it still arrives.
// - This node applies an entry of a later term without having found the attempt. Terms in the log do not
//   decrease, so no entry of the attempt's term can follow.
//
// Hearing of a new leader is not enough, because the new leader may have the old one's entry and commit it:
//
//     index     20   21   22
//     term       4    4    5     Term 5 has begun, but an attempt of term 4 may be in entry 21.
//                ^ applied       The command is sent again only after entry 22 has been applied.
//
// The outcome of a command without effects comes in a message, with the leader's applied index. This node
// responds once it has applied that far, so that its client's next read here sees no older state.
//
// If the deadline passes while an attempt is undecided, the client is told that the command may have taken
// effect. See "Forwarding" in docs/internals/cluster.md.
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
  // The referenced objects must outlive the router.
  CommandRouter(const ReplicaContext& context, Sequencer& sequencer);

  // Submits a command to the leader, on this node or another. On success the command has been applied on this
  // node. Errors: those of Sequencer::submit(); no_leader (the command had no effect); timeout and
  // outcome_unknown (it may have had one).
  void submit(Pending pending);

  // on_applied() and on_leadership() run on the apply thread; see Sequencer::Hooks.
  void on_applied(const replica::LogEntry& entry, const machine::Entry& decoded);
  void on_leadership(bool leading);
  // Call it when another node, or none, has become the leader.
  void on_leader();
  // Handles the leader's response to a command without effects. Errors: invalid (the outcome is malformed).
  Status on_outcome(const ForwardOutcome& message);
  void on_error(const ForwardError& message);

  // Returns the leader's log time (the clock that stamps entries) minus this node's wall time, or nullopt if
  // this node leads.
  std::optional<std::int64_t> leader_clock_offset_us() const;

  // From now on, commands wait only briefly for a leader.
  void drain();
  // Waits briefly for the commands in progress, then fails them and all later ones.
  void stop();

  // Returns true once this node has applied the data version of the last release. Until then commands wait,
  // and are not forwarded; see replica/raft/upgrade.h.
  bool is_raised() const;

 private:
  struct Call {
    enum class State : std::uint8_t {
      waiting,    // not submitted yet, or every attempt so far is known to have failed
      local,      // submitted to this node's sequencer
      sending,    // being encoded and sent to the leader, without the lock
      forwarded,  // sent to `leader`, and its outcome is not known yet
      decided,    // `outcome` has arrived, and is held until this node has applied as far as the leader had
    };
    State state = State::waiting;
    std::uint64_t arrival = 0;  // the sequence number that it had before its first attempt
    std::shared_ptr<machine::Command> command;
    machine::Command* keep = nullptr;
    bool caller_retries = false;
    Callback<machine::Outcome> done;
    Admission::Permit permit;
    std::int64_t deadline_us = 0;
    replica::Cluster::Leader leader;
    std::int64_t next_query_us = 0;
    std::optional<machine::Outcome> outcome;
  };
  using CallPtr = std::shared_ptr<Call>;
  using Sequence = std::uint64_t;

  // Whether the attempt is one of those that on_leadership() makes before it sets `leading_`.
  enum class Resuming : bool { no, yes };

  void attempt(Sequence previous, Resuming resuming = Resuming::no);
  std::optional<RequestError> submit_here(Sequence sequence, Call& call) REQUIRES(mutex_);
  void forward(const ForwardedCommand& header, Call& call, NodeId leader);
  void on_failed_attempt(Sequence sequence, const RequestError& error);
  void finish(Sequence sequence, RequestResult<machine::Outcome> result);
  void retry_waiting();
  std::vector<std::pair<Sequence, Sequence>> waiting_after(Sequence arrival) REQUIRES(mutex_);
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
  // Whether commands may go to this node's sequencer. It changes only under `mutex_`.
  std::atomic<bool> leading_{false};
  mutable std::atomic<bool> raised_{false};

  mutable Mutex mutex_;
  // The commands in progress, by the sequence number of their current attempt.
  std::map<Sequence, CallPtr> calls_ GUARDED_BY(mutex_);
  std::multimap<EntryIndex, Sequence> decided_ GUARDED_BY(mutex_);
  Sequence last_sequence_ GUARDED_BY(mutex_) = 0;
  struct {
    EntryIndex index;
    std::uint64_t term = 0;
  } applied_ GUARDED_BY(mutex_);
  // From this monotonic time on, commands fail instead of waiting while there is no leader. drain() sets it.
  std::int64_t give_up_us_ GUARDED_BY(mutex_) = INT64_MAX;
  bool tick_scheduled_ GUARDED_BY(mutex_) = false, stopped_ GUARDED_BY(mutex_) = false;
};

}  // namespace queen::broker
