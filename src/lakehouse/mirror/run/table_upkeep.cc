#include "mirror/run/table_upkeep.h"

#include <algorithm>
#include <optional>
#include <span>
#include <utility>

#include "lake/successors.h"
#include "maintenance/erase_job.h"
#include "sink_runtime/bucket/bucket_calls.h"
#include "sink_runtime/bucket/last_window.h"

namespace queen::sink {
namespace {

bool awaits_fill(const lake::Columns& columns) {
  return lake::has_successors(columns) || lake::has_unfilled_columns(columns);
}

}  // namespace

Task<JobResult<void>> TableUpkeep::update(WindowEngine& engine, std::int64_t safe_time) {
  // Neither the Iceberg table nor its entry in Glue is written until an interrupted upload has been repeated
  // and committed. Repeating it may reveal that a broker with another data directory wrote the bucket.
  JobResult<void> done;
  if (!engine.redo()) done = co_await sequence_.maintain_table(CommitSequence::LastStep{engine.missing()});
  if (done) done = co_await maintain(engine, safe_time);
  if (!done) co_return done;

  if (!engine.redo()) glue_.follow(sequence_.pointer());
  co_return {};
}

std::int64_t TableUpkeep::next_duty_us() const {
  const Committed& pointer = sequence_.pointer();
  if (pointer.unreported_from || !latest_.is_unused(pointer)) return 0;
  return std::min({maintainer_.next_duty_us(pointer), sequence_.hint_due_us(), glue_.next_duty_us()});
}

void TableUpkeep::interrupt() {
  maintainer_.interrupt();
  latest_.interrupt();
}

Task<void> TableUpkeep::stop() {
  interrupt();
  co_await maintainer_.stop();
  co_await latest_.stop();
}

// Returns the log time, in µs, before which the lake will get no further records.
std::int64_t TableUpkeep::complete_through(const WindowEngine& engine, std::int64_t safe_time) const {
  const std::int64_t read_through =
      engine.missing() ? safe_time - context_.sink.node.safe_guard_us : engine.complete_through().value_or(0);
  return std::max(sequence_.pointer().t_end, read_through);
}

// Between two uploads of records, starts the maintenance of the table if it is due, and commits any change
// that maintenance has prepared.
Task<JobResult<void>> TableUpkeep::maintain(WindowEngine& engine, std::int64_t safe_time) {
  if (!engine.between_windows() || safe_time == 0 || context_.interrupt.any()) co_return {};

  const Committed& pointer = sequence_.pointer();
  if (pointer.k == 0) co_await erase_from_empty_lake(context_, complete_through(engine, safe_time));
  if (const auto counted_before = engine.losses_known_before())
    latest_.follow(pointer, std::min(complete_through(engine, safe_time), *counted_before), safe_time);
  if (engine.missing()) co_await latest_.wait();
  if (maintainer_.due(pointer))
    maintainer_.start({.pointer = pointer,
                       .complete_through = complete_through(engine, safe_time),
                       .now = safe_time,
                       .queue_missing = engine.missing()});

  // The queue is deleted, and the sink is about to stop working on it. So wait for the maintenance of its
  // table instead of leaving that in the background.
  if (engine.missing()) {
    if (context_.sink.unit.maintenance) context_.sink.board.health_forget(context_.queue);
    co_await maintainer_.wait();
  }

  if (!maintainer_.has_window()) co_return {};
  co_return co_await commit_maintenance(engine, safe_time);
}

// Commits the change of the table's files that maintenance has prepared. It is left for later if a checkpoint
// of the read offsets must be written first and cannot be yet.
Task<JobResult<void>> TableUpkeep::commit_maintenance(WindowEngine& engine, std::int64_t safe_time) {
  const Committed& pointer = sequence_.pointer();
  const MaintenanceIntent intent = maintainer_.window(pointer, complete_through(engine, safe_time));

  // Before a commit removes records from the lake, a checkpoint of the read offsets is written, because
  // nothing else will show the queue's next owner that they were copied. The removal of expired files is
  // postponed until the sink knows those offsets.
  const bool expires =
      intent.operation == Operation::expire ||
      (intent.operation == Operation::erase && intent.expired_before > pointer.expired_before);
  if (expires && !engine.missing() && !engine.positions_known()) co_return {};
  const bool removes = intent.operation != Operation::summarize && intent.operation != Operation::compact;
  std::optional<Checkpoint> positions;
  if (removes && !checkpoints_.current())
    co_await context_.run_long([&] { positions = engine.checkpoint(); });
  if (positions) {
    auto written = co_await checkpoints_.write(engine, *std::move(positions));
    if (!written || !checkpoints_.current()) co_return written;
  }
  // Postpones the removal of expired files if no checkpoint records yet that their offsets were copied. A
  // checkpoint cannot be taken while the sink knows of lost records that no manifest reports.
  if (expires && !checkpoints_.current() && !engine.missing()) co_return {};

  auto done = co_await commit_prepared(intent);
  if (!done) co_return done;

  co_await context_.run_long([&engine] { engine.on_maintenance_committed(); });
  co_return co_await sequence_.maintain_table(CommitSequence::LastStep{engine.missing()});
}

Task<JobResult<void>> TableUpkeep::commit_prepared(const MaintenanceIntent& intent) {
  // Check the bucket now, before the change of the table's files is announced in the KV store. Once
  // announced, the change can no longer be abandoned.
  auto done = co_await check_before_commit(context_, lease_, sequence_.pointer(),
                                           std::span(&maintainer_.first_upload(), 1));
  if (done) done = co_await sequence_.commit_maintenance(intent, CommitSequence::Redo::no);
  if (done) maintainer_.committed(intent);
  co_return done;
}

Task<JobResult<void>> TableUpkeep::repair_columns(lake::Columns columns, std::int64_t complete_through,
                                                  std::int64_t safe_time) {
  constexpr std::int64_t kPollUs = 20 * kMsUs;
  const Committed& pointer = sequence_.pointer();
  const auto may_wait = [this] {
    return context_.now_us() < context_.columns_deadline_us.value_or(0) && !interrupted(context_, lease_);
  };
  const auto await_pass = [&]() -> Task<bool> {
    while (maintainer_.is_running() && may_wait()) co_await context_.interrupt.pause(kPollUs);
    co_return may_wait();
  };

  bool goes_on = co_await await_pass();
  if (goes_on) maintainer_.discard_window();
  while (goes_on && awaits_fill(columns)) {
    context_.maintenance_wanted = true;
    if (!maintainer_.due(pointer)) break;
    maintainer_.start(
        {.pointer = pointer, .complete_through = complete_through, .now = safe_time, .awaited = columns});
    goes_on = co_await await_pass();
    if (!goes_on || !maintainer_.has_window()) break;

    const MaintenanceIntent intent = maintainer_.window(pointer, complete_through);
    if (intent.operation != Operation::summarize && intent.operation != Operation::compact) break;
    auto done = co_await commit_prepared(intent);
    if (done) done = co_await sequence_.maintain_table(CommitSequence::LastStep::no);
    if (!done) co_return done;

    glue_.follow(pointer);
    columns = pointer.columns;
  }

  if (awaits_fill(columns) && !interrupted(context_, lease_)) context_.columns_deadline_us = 0;
  co_return {};
}

}  // namespace queen::sink
