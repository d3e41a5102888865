#include "broker/cluster/command_router.h"

#include <fmt/format.h>

#include <algorithm>

#include "machine/commands/command_codec.h"
#include "machine/model/data_version.h"
#include "machine/model/row_lookup.h"

namespace queen::broker {
namespace {

constexpr std::int64_t kRouterTickUs = 20'000;
// The timeout for commands that have no deadline of their own.
constexpr std::int64_t kInternalDeadlineUs = 30'000'000;
constexpr std::int64_t kQueryAfterUs = 500'000;
constexpr std::int64_t kDrainWithoutLeaderUs = 2'000'000;
constexpr std::int64_t kRouterStopUs = 1'000'000;

}  // namespace

CommandRouter::CommandRouter(const ReplicaContext& context, Sequencer& sequencer)
    : context_(context), sequencer_(sequencer), session_(context.random.next()) {
  applied_.index = machine::applied_index(context.store.read());
}

void CommandRouter::submit(Pending pending) {
  const std::int64_t deadline_us = pending.command.deadline_mono_us;
  auto call = std::make_shared<Call>();
  call->command = std::make_shared<machine::Command>(std::move(pending.command));
  call->keep = pending.keep;
  call->caller_retries = pending.caller_retries;
  call->done = std::move(pending.done);
  call->permit = std::move(pending.permit);
  call->deadline_us = deadline_us != 0 ? deadline_us : context_.clock.mono_us() + kInternalDeadlineUs;

  MutexLock lock(mutex_);
  const std::size_t waiting = calls_.size();
  if (stopped_ || (deadline_us != 0 && waiting >= 2 * context_.settings.command_queue_depth)) {
    RequestError error{ErrorCode::overloaded,
                       fmt::format("the command queue is full ({} commands); retry later", waiting)};
    if (stopped_) error = {ErrorCode::retry, "this node is stopping"};
    lock.unlock();
    return call->done(std::move(error));
  }

  const Sequence sequence = ++last_sequence_;
  call->arrival = sequence;
  calls_.emplace_hint(calls_.end(), sequence, std::move(call));
  schedule_tick();
  lock.unlock();
  attempt(sequence);
}

bool CommandRouter::is_raised() const {
  if (raised_.load(std::memory_order_relaxed)) return true;
  if (machine::detail::data_version(context_.store.read()) < machine::kLastReleaseVersion) return false;
  raised_.store(true, std::memory_order_relaxed);
  return true;
}

// Sends a waiting command to the leader, if there is one. Every attempt gets a new sequence number, so that a
// late response to an earlier attempt is ignored.
void CommandRouter::attempt(Sequence previous, Resuming resuming) {
  const auto leader = sequencer_.cluster()->leader();
  const bool here = leader.id == context_.settings.raft->self;
  if (leader.id.value == 0 || (!here && !is_raised())) return;

  MutexLock lock(mutex_);
  if (here && !leading_ && resuming == Resuming::no) return;
  const auto found = calls_.find(previous);
  if (found == calls_.end() || found->second->state != Call::State::waiting) return;
  const CallPtr call = found->second;
  if (const std::uint64_t term = call->command->leader_term; term != 0 && (!here || term != leader.term)) {
    lock.unlock();
    return finish(previous, RequestError{ErrorCode::not_leader, "the leader has changed"});
  }

  const Sequence sequence = ++last_sequence_;
  auto moved = calls_.extract(found);
  moved.key() = sequence;
  calls_.insert(calls_.end(), std::move(moved));
  call->leader = leader;
  call->state = here ? Call::State::local : Call::State::sending;

  if (here) {
    auto error = submit_here(sequence, *call);
    lock.unlock();
    if (error) finish(sequence, *std::move(error));
    return;
  }

  const std::int64_t timeout_us = std::max<std::int64_t>(call->deadline_us - context_.clock.mono_us(), 0);
  const ForwardedCommand header{.origin = {session_, sequence, leader.term},
                                .oldest = calls_.begin()->first,
                                .timeout_us = timeout_us,
                                .command = {}};
  lock.unlock();
  forward(header, *call, leader.id);
}

// Returns whether a forwarded command can no longer commit: this node has applied an entry of a later term
// without finding the command's outcome in the log.
bool CommandRouter::superseded(const Call& call) const {
  return call.state == Call::State::forwarded && call.leader.term < applied_.term;
}

// Passes a command to this node's sequencer, or lets it wait again if that does not lead. Returns any other
// error with which the sequencer rejects it at once.
//
// The lock is held from the test of `leading_` until the command is queued or waits. Otherwise a thread could
// stall in between through a whole membership change. Its command would then overtake an earlier one that the
// change has turned back, or be turned back itself after on_leadership() has let later ones through.
std::optional<RequestError> CommandRouter::submit_here(Sequence sequence, Call& call) {
  // The sequencer takes the command, and later moves it back into `*kept` so that it can be retried. `call`
  // may have timed out and been destroyed by then, so the callback shares ownership of `*kept`.
  auto done = [this, sequence, kept = call.command](RequestResult<machine::Outcome> result) {
    if (!result && result.error().code == ErrorCode::not_leader)
      return on_failed_attempt(sequence, result.error());
    finish(sequence, std::move(result));
  };
  Pending pending{.command = std::move(*call.command),
                  .done = std::move(done),
                  .keep = call.command.get(),
                  .permit = std::move(call.permit)};
  auto error = sequencer_.try_submit(pending);
  if (!error) return std::nullopt;

  // The permit goes back too, because releasing it here could submit another command.
  *call.command = std::move(pending.command);
  call.permit = std::move(pending.permit);
  if (error->code != ErrorCode::not_leader) return error;
  call.state = Call::State::waiting;
  return std::nullopt;
}

void CommandRouter::forward(const ForwardedCommand& header, Call& call, NodeId leader) {
  Bytes message = encode_broker_message(header);
  machine::encode_command(message, *call.command);

  const bool sent = sequencer_.cluster()->send(leader, message);
  const MutexLock lock(mutex_);
  if (!calls_.contains(header.origin.sequence) || call.state != Call::State::sending) return;
  call.state = sent ? Call::State::forwarded : Call::State::waiting;
  call.next_query_us = context_.clock.mono_us() + kQueryAfterUs;
}

// Fails the command with `error`, unless another attempt to submit it may succeed. That attempt waits for the
// next tick() or a new leader, because the same node would fail an immediate one too.
void CommandRouter::on_failed_attempt(Sequence sequence, const RequestError& error) {
  if (error.code != ErrorCode::not_leader && error.code != ErrorCode::retry) return finish(sequence, error);
  MutexLock lock(mutex_);
  const auto found = calls_.find(sequence);
  if (found == calls_.end() || found->second->state == Call::State::decided) return;

  if (error.code == ErrorCode::retry && found->second->caller_retries) {
    lock.unlock();
    return finish(sequence, error);
  }
  found->second->state = Call::State::waiting;
}

void CommandRouter::on_error(const ForwardError& message) {
  if (message.session == session_) on_failed_attempt(message.sequence, message.error);
}

Status CommandRouter::on_outcome(const ForwardOutcome& message) {
  auto outcome = machine::decode_outcome(message.outcome);
  if (!outcome) return std::move(outcome).error();
  if (message.session != session_) return {};
  leader_clock_offset_us_.store(message.log_time_us - context_.clock.wall_us(), std::memory_order_relaxed);

  {
    const MutexLock lock(mutex_);
    const auto found = calls_.find(message.sequence);
    if (found == calls_.end()) return {};
    found->second->state = Call::State::decided;
    if (message.index > applied_.index) {
      found->second->outcome = std::move(*outcome);
      decided_.emplace(message.index, message.sequence);
      return {};
    }
  }
  finish(message.sequence, std::move(*outcome));
  return {};
}

void CommandRouter::on_applied(const replica::LogEntry& entry, const machine::Entry& decoded) {
  for (const machine::EntryCommand& command : decoded.commands) {
    if (!command.recorded || command.recorded->session != session_) continue;
    auto outcome = machine::decode_outcome(command.recorded->outcome);
    if (outcome) {
      finish(command.recorded->sequence, std::move(*outcome));
    } else {
      finish(command.recorded->sequence, RequestError{ErrorCode::outcome_unknown, outcome.error().what});
    }
  }

  std::vector<std::pair<Sequence, machine::Outcome>> ready;
  MutexLock lock(mutex_);
  const bool new_term = entry.term != applied_.term;
  applied_ = {entry.index, entry.term};
  for (; !decided_.empty() && decided_.begin()->first <= entry.index; decided_.erase(decided_.begin()))
    if (const auto found = calls_.find(decided_.begin()->second); found != calls_.end())
      ready.emplace_back(found->first, std::move(*found->second->outcome));
  lock.unlock();

  for (auto& [sequence, outcome] : ready) finish(sequence, std::move(outcome));
  if (new_term) retry_waiting();
}

void CommandRouter::finish(Sequence sequence, RequestResult<machine::Outcome> result) {
  MutexLock lock(mutex_);
  const auto removed = calls_.extract(sequence);
  lock.unlock();
  if (removed.empty()) return;
  Call& call = *removed.mapped();
  if (result && call.keep) *call.keep = std::move(*call.command);
  call.done(std::move(result));
}

// A leader plans nothing during a membership change, but keeps its term, so the pipelined batches of a Kafka
// connection stay valid and wait here. New commands go straight to the sequencer only once all those are
// there. Otherwise a batch could overtake an earlier one of its connection.
void CommandRouter::on_leadership(bool leading) {
  if (!leading) {
    MutexLock lock(mutex_);
    leading_ = false;
    lock.unlock();
    return retry_waiting();
  }

  for (Sequence last_arrival = 0;;) {
    MutexLock lock(mutex_);
    const auto waiting = waiting_after(last_arrival);
    if (waiting.empty()) {
      leading_ = true;
      return;
    }

    lock.unlock();
    for (const auto& [arrival, sequence] : waiting) attempt(sequence, Resuming::yes);
    last_arrival = waiting.back().first;
  }
}

void CommandRouter::on_leader() {
  context_.threads.apply->post([this] { retry_waiting(); });
}

// Returns the waiting commands that arrived after `arrival`, in that order, as their arrival and their
// current sequence number. The latter does not give the order, because it changes with each attempt.
std::vector<std::pair<CommandRouter::Sequence, CommandRouter::Sequence>> CommandRouter::waiting_after(
    Sequence arrival) {
  std::vector<std::pair<Sequence, Sequence>> waiting;
  for (const auto& [sequence, call] : calls_) {
    if (superseded(*call)) call->state = Call::State::waiting;
    if (call->state == Call::State::waiting && call->arrival > arrival)
      waiting.emplace_back(call->arrival, sequence);
  }
  std::ranges::sort(waiting);
  return waiting;
}

void CommandRouter::retry_waiting() {
  MutexLock lock(mutex_);
  const auto waiting = waiting_after(0);
  lock.unlock();
  for (const auto& [arrival, sequence] : waiting) attempt(sequence);
}

std::optional<std::int64_t> CommandRouter::leader_clock_offset_us() const {
  if (leading_) return std::nullopt;
  return leader_clock_offset_us_.load(std::memory_order_relaxed);
}

void CommandRouter::schedule_tick() {
  if (std::exchange(tick_scheduled_, true)) return;
  context_.threads.apply->post_after(kRouterTickUs, [this] { tick(); });
}

void CommandRouter::tick() {
  fail_calls(reason_to_give_up());
  retry_waiting();
  query_leader();
  const MutexLock lock(mutex_);
  tick_scheduled_ = false;
  if (!calls_.empty()) schedule_tick();
}

std::optional<RequestError> CommandRouter::reason_to_give_up() const {
  if (std::string cause = sequencer_.stopped_cause(); !cause.empty())
    return RequestError{ErrorCode::retry, "this node is not accepting writes: " + cause};
  if (sequencer_.cluster()->leader().id.value != 0) return std::nullopt;

  const auto status = sequencer_.cluster()->status();
  using enum replica::Problem;
  // No leader is known. If this node has a problem that lasts long or needs the operator, fail commands at
  // once. Other problems can end at any moment, such as when another node starts, so commands keep waiting
  // for a leader.
  if (status.problem == joining || status.problem == other_directory || status.problem == removed ||
      status.problem == other_cluster || status.problem == disk_full || status.problem == snapshot_stalled ||
      status.problem == old_release)
    return RequestError{ErrorCode::no_leader, status.problem_text};
  if (status.role == replica::Role::stopped)
    return RequestError{ErrorCode::no_leader, "this node is restarting"};

  const MutexLock lock(mutex_);
  if (context_.clock.mono_us() < give_up_us_) return std::nullopt;
  return RequestError{ErrorCode::no_leader, "this node is stopping and knows no leader"};
}

// Fails every command in progress with the error `all` if that is set, and otherwise only the commands whose
// deadline has passed.
void CommandRouter::fail_calls(const std::optional<RequestError>& all) {
  const std::int64_t now = context_.clock.mono_us();
  std::vector<std::pair<CallPtr, RequestError>> failed;
  MutexLock lock(mutex_);
  std::erase_if(calls_, [&](const auto& item) {
    const CallPtr& call = item.second;
    if (!all && now < call->deadline_us) return false;

    RequestError error =
        all.value_or(RequestError{ErrorCode::no_leader, "no leader accepted the command in time"});
    if (call->state != Call::State::waiting)
      error =
          all ? RequestError{ErrorCode::outcome_unknown, all->error + "; the command may have taken effect"}
              : RequestError{ErrorCode::timeout,
                             "the cluster did not respond in time; the command may have taken effect"};
    failed.emplace_back(call, std::move(error));
    return true;
  });
  lock.unlock();

  for (auto& [call, error] : failed) call->done(std::move(error));
}

// Asks the leader about forwarded commands whose response is overdue. A command or its response may have been
// lost with a connection, and only the leader can tell whether the command may still commit.
void CommandRouter::query_leader() {
  const auto leader = sequencer_.cluster()->leader();
  const std::int64_t now = context_.clock.mono_us();
  ForwardQuery query{session_, leader.term, {}};
  {
    const MutexLock lock(mutex_);
    for (const auto& [sequence, call] : calls_) {
      if (call->state != Call::State::forwarded || call->leader.term != leader.term ||
          now < call->next_query_us)
        continue;
      call->next_query_us = now + kQueryAfterUs;
      query.sequences.push_back(sequence);
    }
  }

  if (leader.id.value != 0 && !query.sequences.empty())
    sequencer_.cluster()->send(leader.id, encode_broker_message(query));
}

void CommandRouter::drain() {
  const MutexLock lock(mutex_);
  give_up_us_ = std::min(give_up_us_, context_.clock.mono_us() + kDrainWithoutLeaderUs);
}

// Waits up to kRouterStopUs for the commands in progress, and fails the rest. run_until() checks the timeout
// only after each task of the apply thread; tick() runs there periodically while commands remain, so the wait
// does end.
void CommandRouter::stop() {
  const std::int64_t until = context_.clock.mono_us() + kRouterStopUs;
  context_.threads.apply->run_until([this, until] {
    const MutexLock lock(mutex_);
    stopped_ = stopped_ || calls_.empty() || context_.clock.mono_us() >= until;
    return stopped_;
  });
  fail_calls(RequestError{ErrorCode::retry, "this node is stopping"});
}

}  // namespace queen::broker
