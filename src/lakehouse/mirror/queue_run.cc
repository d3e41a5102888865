#include "mirror/queue_run.h"

#include <cstdint>
#include <optional>
#include <utility>
#include <variant>

#include "base/invariant.h"
#include "mirror/commit/restore.h"
#include "mirror/run/drain.h"
#include "mirror/run/engine_lifetime.h"
#include "mirror/run/erasure_waits.h"
#include "mirror/run/idle_wait.h"
#include "sink_runtime/bucket/bucket_calls.h"
#include "sink_runtime/registry/schema_lookup.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kWatchIntervalUs = kSecondUs;

}  // namespace

QueueRun::QueueRun(QueueContext& context, Lease& lease, GluePublisher& glue)
    : context_(context), lease_(lease), table_(context, lease, sequence_, checkpoints_, glue) {
  at_work_.set();
}

Task<RunStop> QueueRun::run() {
  JobResult<void> running = co_await start();
  while (running) running = co_await turn();
  co_return std::move(running.error());
}

Task<JobResult<void>> QueueRun::start() {
  context_.set_state(QueueState::restoring);
  auto done = co_await wait_for_missing_erasures(context_, lease_);
  if (!done) co_return done;
  auto restored = co_await restore(context_, lease_);
  if (!restored) co_return std::move(restored.error());
  done = co_await wait_for_derived_erasures(context_, lease_);
  if (!done) co_return done;

  sequence_.restored(*restored);
  checkpoints_.restored(*restored);
  if (restored->maintenance) {
    done = co_await sequence_.commit_maintenance(*restored->maintenance, CommitSequence::Redo::yes);
    if (!done) co_return done;
    restored->point.committed = sequence_.pointer();
  }

  done = co_await start_.resume(*restored);
  if (!done) co_return done;
  loss_check_.restored(*restored);

  std::optional<Committed> last = restored->point.committed;
  engine_ = co_await create_engine(context_, *restored);
  done = co_await losses_.find_given_up(*engine_);
  if (done && engine_->redo()) done = co_await committer_.adopt_if_finished(*engine_);
  if (!done) co_return done;

  if (last && !lease_.lost()) co_await warn_if_alignment_changed(context_, std::move(*last));
  status_.publish(*engine_);
  co_return {};
}

Task<JobResult<void>> QueueRun::turn() {
  WindowEngine& engine = *engine_;
  if (lease_.lost()) co_return lost_lease();
  if (engine.missing()) co_return end_for_missing_queue();

  // The buffered records of a deleted queue cannot be read again, so they are committed even if the task is
  // asked to stop.
  if (context_.interrupt.any() && !engine.draining() && !engine.deleted())
    co_await begin_drain(context_, engine);
  if (engine.draining() && engine.committed_in_drain()) {
    co_await finish_drain(engine, committer_);
    co_return RunStop{QueueState::drained, ""};
  }

  // The records of a deleted queue cannot wait for successors either.
  if (engine.deleted()) context_.columns_deadline_us = 0;

  std::optional<Action> action = co_await next_action();
  if (action && std::holds_alternative<IdleAction>(*action)) {
    co_await idle();
    co_return {};
  }

  const bool acts = action.has_value();
  JobResult<void> done;
  if (acts) done = co_await perform(*std::move(action));
  if (!done && done.error().awaited_schemas) co_return co_await wait_for_registry(std::move(done.error()));
  if (!done && done.error().awaited_columns) co_return co_await wait_for_successors(std::move(done.error()));
  if (done) done = check_reads_agree();

  if (done) {
    // A failure here is not followed by publish(), so that the status never shows a start time that a restart
    // would forget.
    done = co_await start_.record_start(engine);
    if (!done) co_return done;
    done = co_await account_for_removed_records();
  }
  if (done) done = co_await table_.update(engine, reader_.last_safe_time());

  status_.publish(engine);
  if (done && engine.draining() && !acts) co_return RunStop{QueueState::drained, ""};
  co_return done;
}

Task<std::optional<Action>> QueueRun::next_action() {
  if (!engine_->about_to_close()) co_return engine_->next_action();
  std::optional<Action> action;
  co_await context_.run_long([&] { action = engine_->next_action(); });
  co_return action;
}

Task<JobResult<void>> QueueRun::perform(Action action) {
  WindowEngine& engine = *engine_;
  if (auto* due = std::get_if<DiscoverAction>(&action))
    return reader_.discover(engine, std::move(due->request));
  if (auto* due = std::get_if<ReadAction>(&action)) return reader_.read(engine, std::move(due->request));
  if (auto* due = std::get_if<FetchAction>(&action))
    return reader_.fetch_gaps(engine, std::move(due->requests));
  if (auto* due = std::get_if<IntentAction>(&action)) return committer_.write_intent(engine, std::move(*due));
  if (auto* due = std::get_if<UploadAction>(&action)) return committer_.upload(engine, std::move(*due));
  if (auto* due = std::get_if<CommitAction>(&action)) return committer_.commit(engine, *due);
  INVARIANT(std::holds_alternative<CheckpointAction>(action), "action {} has no part to perform it",
            action.index());
  return committer_.checkpoint(engine, std::get<CheckpointAction>(std::move(action)));
}

Task<void> QueueRun::idle() {
  at_work_.clear();
  const auto next_duty = [this] { return next_duty_us(); };
  const bool has_slept = co_await wait_while_idle(context_, next_duty);
  if (has_slept) status_.keep_times_of_sleep();

  at_work_.set();
  engine_->on_idle_done();
}

std::int64_t QueueRun::next_duty_us() const {
  const bool is_done = engine_->is_caught_up() && tombstones_.empty() && start_.is_stored();
  return is_done && !lease_.lost() ? table_.next_duty_us() : 0;
}

JobResult<void> QueueRun::check_reads_agree() {
  const Status& consistent = engine_->consistent();
  if (consistent) return {};
  context_.log.error("reads_disagree", {{"reason", consistent.error().what}});
  return RunStop{QueueState::failed, consistent.error().what};
}

// Counts the records that left the log before they were copied to the lake, and then deletes the KV rows that
// were kept as evidence of them.
Task<JobResult<void>> QueueRun::account_for_removed_records() {
  auto done = co_await losses_.count_lost(*engine_);
  if (done) done = co_await start_.record_baseline(*engine_);
  if (done) done = co_await losses_.end_continuation(*engine_);
  if (!done) co_return done;

  if (!sequence_.pointer().unreported_from) co_await tombstones_.delete_settled(*engine_);
  co_await start_.delete_early_removals();
  co_return {};
}

// Frees the buffered records, and waits for the schemas that `stop` names. The upload of the records has not
// been announced yet, so the next run can simply read them again.
Task<RunStop> QueueRun::wait_for_registry(RunStop stop) {
  std::unique_ptr<WindowEngine> engine = std::move(engine_);
  co_await destroy_engine(context_, std::move(engine));
  co_return co_await await_schemas(context_, lease_, stop);
}

// Likewise for the successors that the window needs. A node that is stopping leaves them to the next owner.
Task<RunStop> QueueRun::wait_for_successors(RunStop stop) {
  const std::int64_t safe_time = reader_.last_safe_time();
  const std::int64_t complete_through = table_.complete_through(*engine_, safe_time);
  std::unique_ptr<WindowEngine> engine = std::move(engine_);
  awaits_successors_ = true;
  co_await destroy_engine(context_, std::move(engine));

  context_.log.info("window_awaits_successors", {{"k", sequence_.pointer().k + 1}});
  auto repaired = co_await table_.repair_columns(*stop.awaited_columns, complete_through, safe_time);
  if (!repaired) co_return std::move(repaired.error());
  if (lease_.lost()) co_return lost_lease();
  co_return context_.interrupt.any() ? RunStop{QueueState::drained, ""} : std::move(stop);
}

RunStop QueueRun::end_for_missing_queue() {
  context_.columns_deadline_us.reset();

  // Saves the count of records that the sink skipped, so that a new queue of this name continues it. That
  // waits until the KV rows that describe the deleted queue's partitions (tombstones) are gone, because until
  // then each reload counts the same records again from those rows.
  const bool has_tombstones = !tombstones_.empty();
  if (!has_tombstones) context_.skipped_before = context_.row.records_skipped;

  return {.state = QueueState::missing,
          .why = "the queue does not exist",
          .idle = !has_tombstones && table_.idle()};
}

void QueueRun::end_watch() {
  ended_.set();
  at_work_.set();
}

Task<void> QueueRun::watch() {
  constexpr std::int64_t kIdleUsMax = 600 * kSecondUs;
  const NodeSettings& node = context_.sink.node;
  std::optional<std::int64_t> give_up_at_us;
  while (true) {
    // The wait for work leaves a timer behind, so it is only for a queue that is asleep.
    if (context_.row.is_asleep) co_await at_work_.wait_for(kIdleUsMax);
    const bool over = co_await ended_.wait_for(kWatchIntervalUs);
    if (over) co_return;

    const std::int64_t now = context_.now_us();
    if (interrupted(context_, lease_)) table_.interrupt();
    if (context_.interrupt.stopping() && !give_up_at_us) give_up_at_us = now + node.shutdown_grace_us;
    // After the shutdown grace period, work on the queue is aborted as if the lease were lost. An unfinished
    // upload stays announced in the KV store, and is repeated after the restart, perhaps with corrected
    // settings.
    if (give_up_at_us && now > *give_up_at_us) lease_.mark_lost();

    if (at_work_.is_set() && (engine_ || awaits_successors_))
      co_await status_.refresh_lag(node.discovery_interval_us + kWatchIntervalUs);
  }
}

}  // namespace queen::sink
