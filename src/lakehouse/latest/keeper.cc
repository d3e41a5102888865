#include "latest/keeper.h"

#include <algorithm>

#include "latest/publish.h"
#include "latest/refresh.h"
#include "latest/sweep.h"
#include "sink_runtime/bucket/bucket_calls.h"

namespace queen::latest {
namespace {

// How often the keeper looks for work while no window is committed.
constexpr std::int64_t kKeeperPollUs = 500 * kMsUs;

std::unexpected<sink::TableError> call_failed(const sink::CallError& error) {
  return failed(sink::format_error("kv latest", error));
}

void date_marks(Pointer& pointer, std::int64_t written_at) {
  for (Mark& mark : pointer.marks)
    if (mark.at == 0) mark.at = written_at;
}

}  // namespace

Keeper::Keeper(sink::QueueContext& context, sink::Lease& lease)
    : context_(context), lease_(lease), job_(context.sink, context.queue), passes_(context.sink.executor) {
  job_.mirroring = &context;
  context.latest = {.table_in_glue = context.latest.table_in_glue};
}

// A source's table may be empty, and then the history has no window.
bool Keeper::is_enabled(const sink::Committed& history) const {
  const sink::SinkContext& sink = context_.sink;
  return sink.unit.maintenance && (history.k != 0 || !sink.calls.checked_tables(context_.queue).empty() ||
                                   sink.calls.applied_row(pointer_key(sink.unit.sink, context_.queue)));
}

bool Keeper::is_idle(const sink::Committed& history) const {
  return !is_enabled(history) || !context_.latest.is_busy;
}

bool Keeper::is_unused(const sink::Committed& history) const {
  return !is_enabled(history) ||
         (!context_.latest.is_busy && !context_.row.latest && !is_urgent_ && passes_.running() == 0 &&
          !may_have_table() && seen_erasure_index_ == last_erasure_index(context_));
}

void Keeper::follow(const sink::Committed& history, std::int64_t complete_through, std::int64_t now) {
  if (!is_enabled(history) || job_.interrupt.any()) return;
  const bool has_new_window = history.k != history_.pointer.k;
  if (has_new_window || history.unreported_from != history_.pointer.unreported_from)
    history_.pointer = history;
  history_.complete_through = complete_through;
  history_.now = now;

  if (!has_new_window && context_.now_us() < poll_at_us_) return;
  poll_at_us_ = context_.now_us() + kKeeperPollUs;
  is_urgent_ = has_new_erasure() || is_urgent_;
  end_superseded_refresh();
  if (passes_.running() > 0 || context_.now_us() < retry_at_us_) return;

  if (is_urgent_ || may_have_table()) return passes_.start(run_pass());
  context_.latest.needs_history_from = INT64_MAX;
  context_.latest.is_busy = false;
  context_.row.latest.reset();
}

// Looks at the queue's erasures only after one in any queue.
bool Keeper::has_new_erasure() {
  const std::uint64_t last = last_erasure_index(job_);
  if (std::exchange(seen_erasure_index_, last) == last) return false;
  const std::uint64_t known =
      table_ && table_->pointer ? table_->pointer->erased_index : context_.latest.erased_index;
  return OpenErasures(job_, history_.pointer).has_any_after(known);
}

// Most queues have none, and must not pay for a pass.
bool Keeper::may_have_table() const {
  const sink::BrokerCalls& calls = context_.sink.calls;
  if ((table_ && table_->pointer) || calls.applied_row(pointer_key(context_.sink.unit.sink, context_.queue)))
    return true;

  // A restore may have undone the rows of a table whose objects are left.
  if (!table_ && history_.pointer.continued_k != 0) return true;
  return calls.applied_row(request_key(context_.queue)) || !calls.checked_tables(context_.queue).empty();
}

// A build can take hours. What it has uploaded is swept like that of any refresh that has failed.
void Keeper::end_superseded_refresh() {
  if (!refreshing_) return;
  const auto row = context_.sink.calls.applied_row(request_key(context_.queue));
  const auto request = parse_request(row ? row->value : "");
  if (!request || !is_superseded(*refreshing_, *request)) return;

  job_.interrupt.hand_off();
  context_.sink.store.store().cancel_keys({folder_key(context_.path) + "/"});
}

Task<void> Keeper::stop() {
  if (passes_.running() == 0) co_return;
  interrupt();
  context_.sink.store.store().cancel_keys(sink::queue_prefixes(context_.path));
  co_await passes_.join();
}

// The stamp is the time, so that it is also above those of objects that were never committed, and of commits
// that a restore has undone.
Workspace Keeper::workspace() {
  const std::uint64_t last = table_ && table_->pointer ? table_->pointer->stamp : 0;
  return {job_, lease_, std::max(last + 1, static_cast<std::uint64_t>(history_.now)), is_urgent_};
}

Task<void> Keeper::run_pass() {
  Outcome<void> done;
  try {
    done = co_await pass();
  } catch (const std::exception& thrown) {
    done = failed(std::string("a refresh threw an exception: ") + thrown.what());
  }
  refreshing_.reset();
  job_.interrupt.hand_off_done();

  if (done) {
    backoff_.reset();
    if (!std::exchange(failure_, "").empty()) poll_at_us_ = 0;
  } else if (done.error().stop.state == sink::QueueState::failed) {
    // The next pass loads the table again, and so finds an object that an operator has restored.
    table_.reset();
    context_.latest.is_busy = true;
    retry_at_us_ = context_.now_us() + backoff_.next();
    failure_ = done.error().stop.why;
    job_.record_error("latest_failed", failure_);
    if (may_have_table()) show_status(context_.row.latest.value_or(sink::LatestStatus()));
  }
}

Task<Outcome<void>> Keeper::pass() {
  if (!table_)
    if (const auto loaded = co_await load(); !loaded) co_return loaded;

  // A step that fails does not hold up the next. A damaged table may still be built again or turned off, and
  // one that cannot be swept still be refreshed.
  Outcome<void> result;
  for (const auto step : {&Keeper::erase, &Keeper::mark, &Keeper::sweep_due_mark, &Keeper::act}) {
    Outcome<void> done = co_await (this->*step)();
    if (!table_ || (!done && done.error().stop.state != sink::QueueState::failed)) co_return done;

    if (!done && done.error().damaged) {
      table_->damage = std::move(done.error().stop.why);
      job_.log.error("latest_damaged", {{"error", table_->damage}});
      done = step == &Keeper::act ? co_await act() : Outcome<void>();
    }
    if (result) result = std::move(done);
    if (!table_) break;
  }
  co_return result;
}

// Loading.

Task<Outcome<void>> Keeper::load() {
  const auto read =
      co_await job_.sink.calls.kv_one(sink::kv_get(pointer_key(job_.sink.unit.sink, job_.queue)));
  if (!read) co_return call_failed(read.error());

  // A corrupt row counts as absent, and its objects as those of a table that a restore has undone.
  Table table;
  if (auto pointer = parse_pointer(read->row ? read->row->value : "")) {
    date_marks(*pointer, read->row->updated_at);
    table.pointer = *std::move(pointer);
  }

  Workspace work = workspace();
  if (const auto compared = co_await compare_with_bucket(work, table); !compared) co_return compared;

  if (table.is_on()) {
    Outcome<State> state = co_await download_state(work, table.pointer->state);
    if (!state && !state.error().damaged) co_return std::unexpected(std::move(state.error()));
    if (state) {
      table.state = *std::move(state);
    } else {
      table.damage = std::move(state.error().stop.why);
    }
  }

  table_ = std::move(table);
  is_hinted_ = false;
  is_urgent_ = true;  // until erase() has looked
  show_progress();
  co_return {};
}

Task<Outcome<void>> Keeper::compare_with_bucket(Workspace& work, Table& table) {
  constexpr std::uint64_t kSignedBytesMax = 1 << 20;
  const auto json = co_await sink::get_object(job_, lease_, work.key_of(kSignedPointerName), kSignedBytesMax);
  if (!json) co_return stopped_by(json.error());
  if (!*json) co_return {};

  // Only the commit of a window shows that the queue's objects are this broker's.
  if (!table.pointer && history_.pointer.k == 0)
    co_return failed(
        "the bucket has a latest table that this broker does not know; it is replaced once the lake has a "
        "message of the queue");

  // Without the secret nothing there can be trusted. The table counts as turned off, and so is swept.
  if (!table.pointer) {
    table.pointer = Pointer{.queue = job_.queue, .stamp = static_cast<std::uint64_t>(history_.now)};
    co_return {};
  }

  auto copy = parse_signed(**json, table.pointer->secret);
  if (!copy || copy->secret.empty() || copy->stamp <= table.pointer->stamp) co_return {};

  // The indexes of its erasures are those of another log.
  job_.log.info("latest_continued", {{"stamp", copy->stamp}});
  copy->erased_index = 0;
  copy->marks.clear();
  copy->swept = {.replaced_bytes = copy->swept.replaced_bytes};
  table.pointer = *std::move(copy);
  co_return {};
}

// Erasures.

Task<Outcome<void>> Keeper::erase() {
  if (!is_urgent_ || !table_->damage.empty()) co_return {};
  const OpenErasures erasures(job_, history_.pointer);
  seen_erasure_index_ = erasures.index();
  if (!table_->pointer) context_.latest.erased_index = erasures.index();

  // It is committed even if no row goes, because an object that waits for the sweep may have one.
  if (table_->pointer && erasures.has_any_after(table_->pointer->erased_index)) {
    Workspace work = workspace();
    std::optional<State> state;
    if (table_->state) {
      Outcome<State> cleaned = co_await erased(work, *table_->state, erasures);
      if (!cleaned) co_return std::unexpected(std::move(cleaned.error()));
      state = *std::move(cleaned);
    }

    Outcome<Table> next = co_await upload_state(work, *table_, std::move(state));
    if (!next) co_return std::unexpected(std::move(next.error()));
    next->pointer->erased_index = erasures.index();
    if (const auto committed = co_await commit(*std::move(next)); !committed) co_return committed;
  }

  seen_erasure_index_ = erasures.index();
  is_urgent_ = has_new_erasure();
  co_return {};
}

// Marks and sweeps.

Task<Outcome<void>> Keeper::mark() {
  if (!table_->pointer) co_return {};
  if (const auto hinted = co_await write_hint(); !hinted) co_return hinted;

  Pointer pointer = *table_->pointer;
  const Mark& last = pointer.last_mark();
  const std::int64_t mark_interval_us = sink::delete_grace_us(job_.sink.node) / kMarksPerGrace;
  if (last.stamp == pointer.stamp || history_.now < last.at + mark_interval_us) co_return {};

  // Readers that come through Glue need their grace period too. An erasure must end, so that wait has a
  // limit.
  const bool is_in_glue = job_.sink.glue == nullptr || context_.latest.table_in_glue == pointer.table;
  if (!is_in_glue && last.stamp != 0 && history_.now < pointer.changed_at + job_.sink.unit.glue.wait_us)
    co_return {};

  if (const auto copied = co_await write_signed_copy(); !copied) co_return copied;
  pointer.marks.push_back({.stamp = pointer.stamp,
                           .state = pointer.state,
                           .erased_index = pointer.erased_index,
                           .replaced_bytes = pointer.replaced_bytes});
  co_return co_await write_pointer(std::move(pointer));
}

Task<Outcome<void>> Keeper::sweep_due_mark() {
  if (!table_->pointer) co_return {};
  Pointer pointer = *table_->pointer;
  const std::int64_t due_at = history_.now - sink::delete_grace_us(job_.sink.node);
  const auto waiting =
      std::ranges::find_if(pointer.marks, [due_at](const Mark& mark) { return mark.at > due_at; });
  if (waiting == pointer.marks.begin()) co_return {};

  // A late request of a former owner may have put back a hint that names what is about to go.
  is_hinted_ = false;
  if (const auto hinted = co_await write_hint(); !hinted) co_return hinted;

  // A mark whose state is lost cannot be used, and the next one stands for it.
  Workspace work = workspace();
  const Mark mark = *std::prev(waiting);
  const Outcome<std::uint64_t> newest_stamp = co_await sweep(work, mark);
  if (!newest_stamp && (!newest_stamp.error().damaged || mark.stamp == pointer.stamp))
    co_return std::unexpected(newest_stamp.error());

  pointer.marks.erase(pointer.marks.begin(), waiting);
  if (newest_stamp) pointer.swept = mark;

  // Objects that are newer than the last commit were never committed, or a restore has undone that. No commit
  // may follow, so the next mark must cover them.
  if (newest_stamp && *newest_stamp <= work.stamp) pointer.stamp = std::max(pointer.stamp, *newest_stamp);
  if (pointer.is_off() && pointer.is_swept()) co_return co_await forget_table();
  co_return co_await write_pointer(std::move(pointer));
}

// The copy goes first, or it would look like the remains of a table that a restore has undone.
Task<Outcome<void>> Keeper::forget_table() {
  const std::string copy = workspace().key_of(kSignedPointerName);
  if (auto removed = co_await sink::remove_object(job_, lease_, copy); !removed)
    co_return stopped_by(std::move(removed.error()));

  table_.reset();
  std::vector<machine::KvOp> ops{sink::kv_delete(pointer_key(job_.sink.unit.sink, job_.queue), std::nullopt)};
  if (const auto deleted = co_await lease_.write_fenced(std::move(ops)); !deleted)
    co_return call_failed(deleted.error());

  table_.emplace();
  is_urgent_ = true;
  show_progress();
  co_return {};
}

// Refreshes.

Task<Outcome<void>> Keeper::act() {
  // Release 0.3 would take the queue over without knowing of the table, and end erasures too early.
  if (!job_.sink.calls.upgrade_complete()) {
    show({});
    co_return {};
  }

  const auto is_due = [this](const Plan& plan) {
    if (plan.action != Plan::Action::refresh) return plan.action == Plan::Action::turn_off;
    return !table_->is_on() || !table_->damage.empty() ||
           history_.now >= table_->pointer->refreshed_at + interval_us();
  };
  // The plan says again if it cannot rebuild a damaged table. Otherwise the status would ask an operator for
  // the rebuild that is running, and each request would end it.
  if (!table_->damage.empty() && failure_.starts_with(table_->damage)) failure_.clear();
  const Plan expected = plan_for(applied_situation(job_, history_), *table_);
  show(expected);
  if (expected.status && expected.status->phase == sink::LatestPhase::failed)
    co_return failed(expected.status->reason);
  if (!is_due(expected)) co_return co_await follow_move();

  const History history = history_;
  OpenErasures erasures(job_, history.pointer);
  auto situation = co_await current_situation(job_, history);
  if (!situation) co_return stopped_by(std::move(situation.error()));
  const Plan plan = plan_for(*situation, *table_);

  Outcome<void> done;
  if (plan.action == Plan::Action::turn_off) done = co_await replace_state(std::nullopt);
  if (plan.action == Plan::Action::refresh && !table_->is_on())
    done = co_await begin_table(*situation, plan, erasures.index());
  if (plan.action == Plan::Action::refresh && done) done = co_await refresh(*situation, plan, erasures);
  if (done) show(plan_for(applied_situation(job_, history_), *table_));
  co_return done;
}

Task<Outcome<void>> Keeper::follow_move() {
  if (!table_->state || !has_moved(workspace(), *table_->pointer)) co_return {};
  co_return co_await replace_state(table_->state);
}

Task<Outcome<void>> Keeper::replace_state(std::optional<State> state) {
  Workspace work = workspace();
  Outcome<Table> next = co_await upload_state(work, *table_, std::move(state));
  if (!next) co_return std::unexpected(std::move(next.error()));
  co_return co_await commit(*std::move(next));
}

// The pointer and its copy exist before any other object does, so that sweeps and erasures always find those.
Task<Outcome<void>> Keeper::begin_table(const Situation& situation, const Plan& plan,
                                        std::uint64_t erased_index) {
  Random& random = job_.sink.random;
  if (!table_->pointer) {
    Pointer off{.queue = job_.queue,
                .stamp = static_cast<std::uint64_t>(history_.now),
                .erased_index = erased_index,
                .swept = {.erased_index = erased_index}};
    if (const auto written = co_await write_pointer(std::move(off)); !written) co_return written;
  }

  Pointer& pointer = *table_->pointer;
  pointer.uuid = make_uuid_v7(job_.sink.executor.clock().wall_us(), random).str();
  pointer.began_at = std::max(situation.history.now, situation.policy.drop_before);
  pointer.repair_at = situation.policy.repair_at;
  if (pointer.secret.empty())
    for (int half = 0; half < 2; ++half) pointer.secret += fmt::format("{:016x}", random.secret());

  if (const auto copied = co_await write_signed_copy(); !copied) co_return copied;
  State empty{.working = {.definition = plan.definition, .through = plan.from, .gap = plan.gap}};
  if (const auto begun = co_await replace_state(std::move(empty)); !begun) co_return begun;
  co_return co_await mark();
}

Task<Outcome<void>> Keeper::refresh(const Situation& situation, const Plan& plan, OpenErasures& erasures) {
  const bool is_rebuilt = !table_->damage.empty();
  Workspace work = workspace();
  refreshing_ = plan.definition;
  Outcome<State> state = co_await refreshed(work, is_rebuilt ? State() : *table_->state, plan,
                                            situation.history, erasures, table_->pointer->last_shape);
  refreshing_.reset();
  if (!state) co_return std::unexpected(std::move(state.error()));
  Outcome<Table> next = co_await upload_state(work, *table_, *std::move(state));
  if (!next) co_return std::unexpected(std::move(next.error()));

  Pointer& pointer = *next->pointer;
  pointer.repair_at = situation.policy.repair_at;
  pointer.refreshed_at = situation.history.now;
  pointer.last_replaced_bytes = pointer.replaced_bytes - table_->pointer->replaced_bytes;
  co_return co_await commit(*std::move(next));
}

Allowance Keeper::allowance() const {
  return {.bytes_for_any_table = job_.sink.node.replaced_bytes_allowed,
          .volume_bytes = job_.sink.store.store().volume_bytes(),
          .unswept_by_other_tables = job_.sink.unswept_latest_bytes - counted_unswept_bytes_,
          .grace_us = sink::delete_grace_us(job_.sink.node)};
}

std::int64_t Keeper::interval_us() const {
  return table_->is_on() ? refresh_interval_us(*table_->pointer, allowance()) : 0;
}

// Commits.

Task<Outcome<void>> Keeper::commit(Table next) {
  Pointer& pointer = *next.pointer;
  if (table_->pointer->stamp == pointer.last_mark().stamp) pointer.changed_at = history_.now;
  is_hinted_ = is_hinted_ && pointer.table == table_->pointer->table;

  if (const auto written = co_await write_pointer(pointer); !written) co_return written;
  table_->state = std::move(next.state);
  table_->damage.clear();
  show_progress();
  co_return co_await write_hint();
}

Task<Outcome<void>> Keeper::write_pointer(Pointer pointer) {
  std::vector<machine::KvOp> ops{
      sink::kv_put(pointer_key(job_.sink.unit.sink, job_.queue), encode(pointer), std::nullopt)};
  const auto written = co_await lease_.write_fenced(std::move(ops));
  if (!written || !written->front().row) {
    table_.reset();
    co_return written ? failed("kv latest: the response has no row") : call_failed(written.error());
  }

  date_marks(pointer, std::max(written->front().row->updated_at, history_.now));
  table_->pointer = std::move(pointer);
  show_progress();
  co_return {};
}

Task<Outcome<void>> Keeper::write_signed_copy() {
  Workspace work = workspace();
  co_return co_await work.upload_as(std::string(kSignedPointerName), encode_signed(*table_->pointer),
                                    "application/json");
}

Task<Outcome<void>> Keeper::write_hint() {
  if (is_hinted_) co_return {};
  const std::string table = table_->pointer->table;
  Workspace work = workspace();
  const std::string name = iceberg::version_hint_of("").substr(1);

  if (table.empty()) {
    if (auto removed = co_await sink::remove_object(job_, lease_, work.key_of(name)); !removed)
      co_return stopped_by(std::move(removed.error()));
  } else if (const auto put =
                 co_await work.upload_as(name, iceberg::make_version_hint(table).content, "text/plain");
             !put) {
    co_return put;
  }
  is_hinted_ = true;
  co_return {};
}

// Status.

void Keeper::show(const Plan& plan) {
  context_.latest.needs_history_from = plan.needs_history_from;
  context_.latest.is_busy =
      plan.action != Plan::Action::none || (table_->pointer && !table_->pointer->is_swept());

  std::optional<sink::LatestStatus> status = plan.status;
  if (status) status->interval_us = std::max(interval_us(), job_.sink.unit.max_window_us);
  show_status(std::move(status));
}

// A failure shows until a whole pass has succeeded, and not only until the next begins.
void Keeper::show_status(std::optional<sink::LatestStatus> status) {
  if (status && !failure_.empty()) {
    status->phase = sink::LatestPhase::failed;
    status->healthy = false;
    status->reason = failure_;
  }
  context_.row.latest = std::move(status);
  context_.publish();
}

void Keeper::show_progress() {
  const std::optional<Pointer>& pointer = table_->pointer;
  context_.latest.table = pointer ? pointer->table : "";
  count_unswept(pointer ? charged_bytes(*pointer, allowance()) : 0);
  context_.latest.findings.clear();
  for (const ErasureFinding& found :
       table_->state ? table_->state->erasures : std::span<const ErasureFinding>())
    context_.latest.findings[found.id] = {.rows = found.rows, .key_remains = found.key_remains};
  if (!pointer) return;

  // Maintenance reports the end of an erasure.
  if (std::exchange(context_.latest.erased_index, pointer->swept.erased_index) < pointer->swept.erased_index)
    context_.maintenance_wanted = true;
}

void Keeper::count_unswept(std::uint64_t bytes) {
  context_.sink.unswept_latest_bytes += bytes - std::exchange(counted_unswept_bytes_, bytes);
}

Task<sink::CallOutcome<std::vector<std::string>>> queues_with_unswept_tables(sink::BrokerCalls& calls,
                                                                             std::string sink) {
  std::vector<std::string> queues;
  machine::KvOp list = sink::kv_list(pointer_prefix(sink));
  for (bool has_more = true; has_more;) {
    const auto page = co_await calls.kv_one(list);
    if (!page) co_return std::unexpected(page.error());

    for (const machine::KvFound& row : page->rows) {
      list.after = row.key;
      if (auto pointer = parse_pointer(row.value); pointer && !pointer->is_swept())
        queues.push_back(std::move(pointer->queue));
    }
    has_more = page->truncated && !page->rows.empty();
  }
  co_return queues;
}

}  // namespace queen::latest
