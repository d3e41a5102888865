#include "broker/pipeline/core.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/invariant.h"
#include "broker/pipeline/growth.h"
#include "broker/pipeline/placement.h"

namespace queen::broker {
namespace {

constexpr std::int64_t kLongestDeadlineUs = 60'000'000;  // the longest that a request can have
constexpr std::int64_t kDeadlineSweepUs = 100'000;

RequestError deadline_error() {
  return {"timeout", "the deadline passed before the command was planned; nothing was done"};
}

}  // namespace

Core::Core(const NodeContext& node, Checkpointer& checkpointer, DiskWatermark& watermark, ApplyHooks hooks)
    : store_(node.store),
      logs_(node.logs),
      checkpointer_(checkpointer),
      watermark_(watermark),
      threads_(node.threads),
      settings_(node.settings),
      hooks_(std::move(hooks)),
      log_(node.log),
      clock_(node.clock, node.settings.wall_clock ? LogClock::Follow::wall : LogClock::Follow::monotonic),
      planner_(node.store) {}

Core::~Core() {
  stop();
}

void Core::start(EntryIndex next) {
  applied_ = next.value - 1;
  clock_.raise(machine::safe_time_us(store_));
  replica::Events events;
  events.on_committed = [this](std::vector<replica::Committed> entries) {
    threads_.apply->post([this, entries = std::move(entries)] { on_committed(entries); });
  };
  events.on_lost = [this](EntryIndex first, const Error& cause) {
    std::lock_guard lock(mutex_);
    lost_cause_ = cause.code;
    if (!lost_from_ || first < *lost_from_) lost_from_ = first;
    wake_planner();
  };
  events.on_stopped = [this](const Error& cause) { poison(cause); };
  replicator_ =
      settings_.make_replicator({logs_, next, *threads_.writer, *threads_.syncer, std::move(events), log_});
  threads_.apply->post_after(settings_.durable_every_us, [this] { tick_checkpoint(); });
}

void Core::submit(Pending pending) {
  std::optional<RequestError> error;
  {
    std::lock_guard lock(mutex_);
    error = check_accepting(pending.command);
    if (!error) {
      const bool over_depth = queue_.size() >= settings_.command_queue_depth;
      if (over_depth && pending.command.deadline_mono_us == 0)
        pending.command.deadline_mono_us = threads_.apply->clock().mono_us() + kLongestDeadlineUs;
      queue_.push_back(std::move(pending));
      wake_planner();
      if (over_depth) schedule_deadline_sweep();
      return;
    }
  }
  pending.done(tl::unexpected(std::move(*error)));
}

// Requires the mutex.
std::optional<RequestError> Core::check_accepting(const machine::Command& command) const {
  if (!cause_.empty()) return RequestError{"retry", "this node is not accepting writes: " + cause_};
  if (stopping_) return RequestError{"retry", "this node is stopping"};
  if (watermark_.closed() && grows(command))
    return RequestError{"storage_full", watermark_.error_text(
                                            "disk usage of the data directory is above the high watermark")};
  // Up to twice the depth may be queued. Internal commands, which have no deadline, are exempt: they are few
  // and must not fail.
  if (command.deadline_mono_us != 0 && queue_.size() >= 2 * settings_.command_queue_depth)
    return RequestError{"overloaded",
                        fmt::format("the command queue is full ({} commands); retry later", queue_.size())};
  return std::nullopt;
}

// Requires mutex_. Ensures that commands beyond the queue depth time out even if the planner is stalled.
void Core::schedule_deadline_sweep() {
  if (sweep_scheduled_) return;
  sweep_scheduled_ = true;
  threads_.apply->post_after(kDeadlineSweepUs, [this] { sweep_deadlines(); });
}

void Core::sweep_deadlines() {
  const std::int64_t now = threads_.apply->clock().mono_us();
  std::vector<Pending> late;
  {
    std::lock_guard lock(mutex_);
    sweep_scheduled_ = false;
    const auto in_time = [&](const Pending& pending) {
      return pending.command.deadline_mono_us == 0 || pending.command.deadline_mono_us >= now;
    };
    const auto from = std::stable_partition(queue_.begin(), queue_.end(), in_time);
    late.assign(std::make_move_iterator(from), std::make_move_iterator(queue_.end()));
    queue_.erase(from, queue_.end());
    if (queue_.size() > settings_.command_queue_depth) schedule_deadline_sweep();
  }
  for (auto& pending : late) pending.done(tl::unexpected(deadline_error()));
}

void Core::stop() {
  if (!replicator_ || std::exchange(stop_called_, true)) return;
  {
    std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  // Entries in flight must not wait forever for file descriptors.
  replicator_->stop_waiting();
  // Wait until every accepted command has completed. Apply wakes the planner thread after the last one.
  threads_.planner->run_until([this] {
    std::lock_guard lock(mutex_);
    return !planning_ && (!cause_.empty() || (queue_.empty() && in_flight_.empty()));
  });
  replicator_->stop();
}

std::size_t Core::in_flight() const {
  std::lock_guard lock(mutex_);
  return in_flight_.size();
}

std::string Core::stopped_cause() const {
  std::lock_guard lock(mutex_);
  return cause_;
}

void Core::poison(const Error& cause) {
  {
    std::lock_guard lock(mutex_);
    if (!cause_.empty()) return;
    cause_ = cause.what;
  }
  threads_.planner->post([] {});  // wakes stop()
  log_.error("node_stopped", {{"reason", cause.what}});
  // Use the apply thread, so that entries that did commit are reported as successful first.
  threads_.apply->post([this] {
    fail_all(
        {"outcome_unknown", "the node stopped after a storage failure while the request was in progress"});
  });
}

void Core::fail_all(const RequestError& error) {
  std::deque<InFlight> in_flight;
  std::deque<Pending> queue;
  {
    std::lock_guard lock(mutex_);
    in_flight.swap(in_flight_);
    queue.swap(queue_);
  }
  for (auto& entry : in_flight) fail(std::move(entry.waiters), error);
  for (auto& pending : queue) pending.done(tl::unexpected(RequestError{"retry", error.error}));
}

void Core::respond(std::vector<Waiter> waiters) {
  for (auto& waiter : waiters) waiter.done(std::move(waiter.outcome));
}

void Core::fail(std::vector<Waiter> waiters, const RequestError& error) {
  for (auto& waiter : waiters) waiter.done(tl::unexpected(error));
}

// Requires the mutex.
void Core::wake_planner() {
  if (planning_ || !cause_.empty()) return;
  const bool ready = lost_from_ ? applied_.load() + 1 >= lost_from_->value
                                : !queue_.empty() && in_flight_.size() < settings_.pipeline;
  if (!ready) return;
  planning_ = true;
  threads_.planner->post([this] { run_planner(); });
}

// One step of the planner; `planning_` is set.
void Core::run_planner() {
  std::vector<Pending> batch;
  bool lost = false;
  {
    std::lock_guard lock(mutex_);
    // After a loss, wait until all entries before the lost ones have been applied.
    lost = lost_from_ && applied_.load() + 1 >= lost_from_->value;
    if (cause_.empty() && !lost_from_) batch = take_batch();
  }
  if (lost) {
    discard_lost_entries();
  } else if (!batch.empty()) {
    reach_point(settings_.crash_points, CrashPoint::batcher_drained);
    plan(std::move(batch));
  }
  std::lock_guard lock(mutex_);
  planning_ = false;
  wake_planner();
}

// Requires the mutex.
std::vector<Pending> Core::take_batch() {
  std::vector<Pending> batch;
  std::uint64_t bytes = 0;
  const std::int64_t now = threads_.apply->clock().mono_us();
  while (!queue_.empty() && batch.size() < settings_.batch_commands_max) {
    const std::int64_t deadline = queue_.front().command.deadline_mono_us;
    if (deadline != 0 && deadline < now) {
      // The deadline has passed. Post the callback, because it must not run under the lock.
      threads_.apply->post(
          [late = std::move(queue_.front().done)]() mutable { late(tl::unexpected(deadline_error())); });
      queue_.pop_front();
      continue;
    }
    const std::uint64_t more = machine::estimated_bytes(queue_.front().command);
    if (!batch.empty() && bytes + more > settings_.batch_bytes_max) break;
    bytes += more;
    batch.push_back(std::move(queue_.front()));
    queue_.pop_front();
  }
  return batch;
}

void Core::plan(std::vector<Pending> batch) {
  planner_.applied(applied());
  std::vector<const machine::Command*> commands;
  commands.reserve(batch.size());
  for (const auto& pending : batch) commands.push_back(&pending.command);
  auto cycle = planner_.plan(commands, replicator_->next_index(), clock_.now_us());
  INVARIANT(cycle.outcomes.size() == batch.size(), "{} outcomes for {} commands", cycle.outcomes.size(),
            batch.size());
  std::vector<Waiter> waiters;
  waiters.reserve(batch.size());
  for (std::size_t i = 0; i < batch.size(); ++i) {
    auto& call = batch[i];
    waiters.push_back({std::move(call.done), std::move(cycle.outcomes[i]), {}, nullptr});
    const bool may_retry = !call.retried && !grows(call.command);
    if (call.keep) *call.keep = std::move(call.command);
    if (!may_retry) continue;
    if (call.keep)
      waiters.back().keep = std::move(call.keep);
    else
      waiters.back().command = std::move(call.command);
  }
  if (cycle.entry) {
    reach_point(settings_.crash_points, CrashPoint::planner_planned);
    clock_.raise(cycle.entry->now_us);
    propose(std::move(*cycle.entry), std::move(waiters));
  } else {
    respond_after_in_flight(std::move(waiters));
  }
}

void Core::propose(machine::Entry entry, std::vector<Waiter> waiters) {
  auto shared = std::make_shared<const machine::Entry>(std::move(entry));
  auto compressed = compress_unsettled(*shared, compressors_, settings_.zstd_level);
  std::shared_ptr<replica::Proposal> proposal;
  {
    const auto store_lock = store_.read_lock();
    const LogExists exists = [this](LogId log) { return logs_.exists(log); };
    proposal = make_proposal(shared, std::move(compressed), {logs_.layout(), store_, exists});
  }
  const EntryIndex index = replicator_->next_index();
  {
    // Register first: the entry may commit before propose() returns.
    std::lock_guard lock(mutex_);
    in_flight_.push_back({index, std::move(waiters)});
  }
  const auto proposed = replicator_->propose(std::move(proposal));
  if (proposed) {
    INVARIANT(*proposed == index, "proposed as {}, expected {}", proposed->value, index.value);
    reach_point(settings_.crash_points, CrashPoint::propose_sent);
    return;
  }
  std::vector<Waiter> rejected;
  {
    std::lock_guard lock(mutex_);
    if (in_flight_.empty() || in_flight_.back().index != index) return;  // poison() failed them
    rejected = std::move(in_flight_.back().waiters);
    in_flight_.pop_back();
  }
  if (proposed.error().code == Errc::full) return retry_or_fail(std::move(rejected));
  fail(std::move(rejected), {"retry", proposed.error().what});
}

// Commands without effects may have read state from entries that are not durable yet, so they wait too.
void Core::respond_after_in_flight(std::vector<Waiter> waiters) {
  bool stopped = false;
  {
    std::lock_guard lock(mutex_);
    stopped = !cause_.empty();
    if (!stopped && !in_flight_.empty()) {
      auto& last = in_flight_.back().waiters;
      last.insert(last.end(), std::make_move_iterator(waiters.begin()),
                  std::make_move_iterator(waiters.end()));
      return;
    }
  }
  // The state that they read may never become durable.
  if (stopped)
    return fail(std::move(waiters),
                {"outcome_unknown", "the node stopped after a storage failure; outcome unknown"});
  respond(std::move(waiters));
}

// Handles entries that the log could not write. All earlier entries have been applied by now, so the planner
// restarts from the store.
void Core::discard_lost_entries() {
  std::vector<InFlight> lost;
  Errc why = Errc::full;
  {
    std::lock_guard lock(mutex_);
    if (!cause_.empty()) return;
    why = lost_cause_;
    while (!in_flight_.empty() && in_flight_.back().index.value >= lost_from_->value) {
      lost.push_back(std::move(in_flight_.back()));
      in_flight_.pop_back();
    }
    lost_from_.reset();
    planner_.reset();
    replicator_->accept_loss();
  }
  const bool has_space = why == Errc::busy || watermark_.volume_full();
  if (watermark_.closed()) reject_growing_commands();
  // `lost` is newest first, and each entry is requeued at the front, which preserves the order.
  for (auto& entry : lost) {
    if (!has_space)
      for (auto& waiter : entry.waiters) {
        waiter.command.reset();
        waiter.keep.reset();
      }
    retry_or_fail(std::move(entry.waiters));
  }
}

RequestError Core::write_loss_error() const {
  std::lock_guard lock(mutex_);
  if (lost_cause_ == Errc::busy) return {"retry", "this node is stopping and ran out of file descriptors"};
  return {"storage_full", watermark_.error_text("the log volume is full")};
}

// Handles commands whose entry will never be written. Those that do not grow the data are retried once, in
// the space of the disk reserve; the others fail.
void Core::retry_or_fail(std::vector<Waiter> lost) {
  std::vector<Waiter> rejected;
  std::vector<Pending> retried;
  for (auto& waiter : lost) {
    if (waiter.keep) waiter.command = std::move(*waiter.keep);
    if (waiter.command) {
      retried.push_back({std::move(*waiter.command), std::move(waiter.done), std::move(waiter.keep), true});
    } else {
      rejected.push_back(std::move(waiter));
    }
  }
  {
    std::lock_guard lock(mutex_);
    queue_.insert(queue_.begin(), std::make_move_iterator(retried.begin()),
                  std::make_move_iterator(retried.end()));
  }
  fail(std::move(rejected), write_loss_error());
}

// Commands that were queued before the watermark closed must not consume the reserve.
void Core::reject_growing_commands() {
  std::vector<Pending> rejected;
  {
    std::lock_guard lock(mutex_);
    std::deque<Pending> kept;
    for (auto& pending : queue_) {
      if (grows(pending.command)) {
        rejected.push_back(std::move(pending));
      } else {
        kept.push_back(std::move(pending));
      }
    }
    queue_.swap(kept);
  }
  for (auto& pending : rejected)
    pending.done(
        tl::unexpected(RequestError{"storage_full", watermark_.error_text("the log volume is full")}));
}

void Core::on_committed(const std::vector<replica::Committed>& entries) {
  for (const auto& entry : entries) {
    if (!apply_one(entry)) return;
  }
  if (checkpointer_.bytes_since() >= settings_.durable_every_bytes && stopped_cause().empty())
    checkpointer_.begin();
}

std::optional<Health::ApplyFailure> Core::apply_failure() const {
  std::lock_guard lock(mutex_);
  return apply_failure_;
}

void Core::record_apply_failure(const replica::Committed& committed, const machine::Entry& entry,
                                const Error& error) {
  // An invalid entry fails on every node; a disk or memory error is local.
  const bool deterministic = error.code == Errc::corrupt || error.code == Errc::invalid;
  std::lock_guard lock(mutex_);
  apply_failure_ = Health::ApplyFailure{committed.index.value, committed.term, machine::entry_digest(entry),
                                        deterministic ? "deterministic" : "node", error.what};
}

bool Core::apply_one(const replica::Committed& committed) {
  const auto& entry = *static_cast<const machine::Entry*>(committed.proposal->decoded.get());
  reach_point(settings_.crash_points, CrashPoint::commit_before_apply);
  hooks_.before(entry);
  auto applied = machine::apply_entry(store_, committed.index, committed.term, entry, settings_.crash_points);
  if (!applied) {
    record_apply_failure(committed, entry, applied.error());
    poison(Error{Errc::corrupt,
                 fmt::format("apply failed at index {} term {} digest {}: {}", committed.index.value,
                             committed.term, machine::entry_digest(entry), applied.error().what)});
    fail_all({"outcome_unknown", "apply failed on this node"});
    return false;
  }
  checkpointer_.applied(committed.index, committed.proposal->touched, committed.proposal->bytes);
  reach_point(settings_.crash_points, CrashPoint::apply_store_committed);
  hooks_.after(*applied);
  std::vector<Waiter> waiters;
  {
    std::lock_guard lock(mutex_);
    applied_.store(committed.index.value, std::memory_order_release);
    if (!in_flight_.empty() && in_flight_.front().index == committed.index) {
      waiters = std::move(in_flight_.front().waiters);
      in_flight_.pop_front();
    }
    wake_planner();
    // Wake stop() once nothing is in flight.
    if (stopping_ && in_flight_.empty()) threads_.planner->post([] {});
  }
  respond(std::move(waiters));
  return true;
}

void Core::tick_checkpoint() {
  // Never checkpoint after a failure: an entry may be partly applied, or a sync may have failed.
  if (!stopped_cause().empty()) return;
  checkpointer_.begin();
  threads_.apply->post_after(settings_.durable_every_us, [this] { tick_checkpoint(); });
}

}  // namespace queen::broker
