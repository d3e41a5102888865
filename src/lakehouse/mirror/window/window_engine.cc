#include "mirror/window/window_engine.h"

#include <algorithm>
#include <utility>

#include "base/invariant.h"
#include "mirror/window/engine_state.h"
#include "mirror/window/window_close.h"

namespace queen::sink {

WindowEngine::WindowEngine(EngineSettings settings, RestorePoint restored)
    : state_(std::make_unique<State>(std::move(settings))) {
  state_->table.limit_rows(state_->settings.named_partitions_max);
  state_->restore(std::move(restored));
}

WindowEngine::~WindowEngine() = default;

std::optional<Action> WindowEngine::next_action() {
  State& s = *state_;
  if (s.missing || s.awaiting_completion || !s.consistent) return std::nullopt;

  std::optional<Action> action;
  if (s.next_checkpoint) {
    INVARIANT(s.phase == EngineState::filling, "a checkpoint during the commit of window {}", s.closing.k);
    action = CheckpointAction{*std::exchange(s.next_checkpoint, std::nullopt)};
  } else {
    s.try_close();
    if (s.phase != EngineState::filling) {
      action = s.commit_step();
    } else if (!s.draining) {
      action = s.read_step();
    }
  }

  s.awaiting_completion = action.has_value();
  return action;
}

bool WindowEngine::about_to_close() const {
  const State& s = *state_;
  if (s.next_checkpoint || !s.may_close()) return false;
  return s.redo ? s.redo_is_read() : s.decide().t_end.has_value();
}

const Status& WindowEngine::consistent() const {
  return state_->consistent;
}

const std::optional<Intent>& WindowEngine::redo() const {
  return state_->redo;
}

void WindowEngine::adopt_finished() {
  State& s = *state_;
  INVARIANT(s.redo.has_value(), "adopt_finished() called without a redo");
  INVARIANT(s.phase == EngineState::filling || s.phase == EngineState::upload,
            "adopt_finished() called in phase {}", static_cast<int>(s.phase));
  // The interrupted commit that is being finished has already uploaded all its objects, so discard the
  // records that were buffered to write them again.
  if (s.phase == EngineState::filling) s.begin_closing(s.redo->bounds);
  // Discovery will pass over the window's records, as over those that precede the sink's start. But they are
  // in the lake, and the earlier owner has counted the others before it announced the window.
  s.resumed = true;
  // The manifest of this commit was uploaded before the sink restarted, and lacks the lost offsets found
  // since then. Keep them for the manifest of the next commit.
  s.table.keep_unverified_lost(std::exchange(s.closing_lost, {}));
  s.plan.reset();
  s.phase = EngineState::commit;
  s.awaiting_completion = false;
}

bool WindowEngine::between_windows() const {
  return state_->phase == EngineState::filling && !state_->redo;
}

bool WindowEngine::is_caught_up() const {
  const State& s = *state_;
  const bool has_listed = positions_known() && !s.discovery.wanted && !s.discovery.parked && !s.deleted;
  return has_listed && !s.table.has_unread() && !s.table.has_unverified_lost() && s.all_committed();
}

bool WindowEngine::positions_known() const {
  return state_->t_prev && state_->positions_known();
}

std::optional<Checkpoint> WindowEngine::checkpoint() {
  INVARIANT(between_windows(), "a checkpoint during window {}", state_->k + 1);
  State& s = *state_;
  if (s.settings.checkpoint_every == 0 || s.missing || !s.positions_known()) return std::nullopt;
  if (s.table.has_lost() || s.table.has_gaps()) return std::nullopt;

  // Drop any older checkpoint of the partitions' offsets that is still waiting to be uploaded. The new one
  // supersedes it, and may replace objects in the bucket that the older one refers to.
  s.next_checkpoint.reset();
  return s.table.positions(s.k, *s.committed_end, s.buffer);
}

void WindowEngine::on_checkpoint_stored() {
  state_->table.on_positions_stored();
}

void WindowEngine::on_maintenance_committed() {
  State& s = *state_;
  INVARIANT(between_windows(), "a maintenance window was committed during window {}", s.k + 1);
  ++s.k;
  if (s.settings.checkpoint_every != 0 && s.k % s.settings.checkpoint_every == 0)
    s.next_checkpoint = checkpoint();
}

void WindowEngine::on_discovered(ChangedPage page) {
  state_->complete_action();
  state_->discovered(std::move(page));
}

void WindowEngine::on_discovery_failed() {
  state_->complete_action();
  state_->discovery.abandon_pass();
}

void WindowEngine::on_read(ReadResponse response) {
  State& s = *state_;
  s.complete_action();
  s.consistent = s.table.advance(response.appends);
  if (!s.consistent) return;

  s.buffer.add(std::move(response.appends), std::move(response.blocks));
  s.cursor = std::move(response.cursor);
  s.read_to = std::max(s.read_to, response.frontier);
  s.move_frontier();
}

void WindowEngine::on_fetched(const FetchResponse& response) {
  State& s = *state_;
  s.complete_action();
  auto closed = s.table.close_gaps(response.entries, s.t_prev.value_or(detail::kNever));
  s.consistent = std::move(closed.consistent);
  s.stalled = !closed.progress;
  s.move_frontier();
}

void WindowEngine::on_read_failed() {
  state_->complete_action();
  state_->stalled = true;
}

void WindowEngine::on_intent_written() {
  state_->advance(EngineState::intent, EngineState::upload);
}

void WindowEngine::on_uploaded() {
  state_->advance(EngineState::upload, EngineState::commit);
}

void WindowEngine::on_committed() {
  state_->committed();
}

void WindowEngine::on_checkpoint_done() {
  state_->complete_action();
}

void WindowEngine::on_idle_done() {
  State& s = *state_;
  s.complete_action();
  s.discovery.due = true;
  s.discovery.parked = false;
  s.stalled = false;
}

void WindowEngine::set_read_pace(ReadPace pace) {
  state_->pace = pace;
}
void WindowEngine::force_close() {
  state_->force = true;
}

void WindowEngine::begin_drain(FinishOpen finish_open) {
  state_->draining = true;
  state_->finish_open = finish_open == FinishOpen::yes;
}

bool WindowEngine::draining() const {
  return state_->draining;
}
bool WindowEngine::committed_in_drain() const {
  return state_->committed_in_drain;
}
bool WindowEngine::missing() const {
  return state_->missing;
}
bool WindowEngine::deleted() const {
  return state_->deleted;
}
std::optional<std::int64_t> WindowEngine::take_chosen_start() {
  return std::exchange(state_->chosen_start, std::nullopt);
}
std::uint64_t WindowEngine::records_skipped() const {
  return state_->resumed ? 0 : state_->table.skipped();
}
std::vector<RemovedRange> WindowEngine::take_unverified_lost() {
  // While a commit to the lake is in progress, hand out no offsets to be checked for loss. That commit may
  // contain some of them, and a search of the lake would not find those yet.
  return state_->phase == EngineState::filling ? state_->table.take_unverified_lost()
                                               : std::vector<RemovedRange>();
}
bool WindowEngine::accounted_for(std::int64_t ts) const {
  return ts < state_->committed_end || state_->all_committed();
}

Baseline WindowEngine::baseline(std::int64_t created_before) const {
  INVARIANT(positions_known(), "a baseline before every partition has a position");
  return state_->table.baseline(created_before, state_->buffer);
}
std::optional<Checkpoint> WindowEngine::rest_of_baseline(std::int64_t start) {
  return state_->table.idle_positions(state_->k, start);
}
detail::ByPid<Append> WindowEngine::first_buffered() const {
  return state_->buffer.first_appends();
}
void WindowEngine::add_lost(OffsetRanges lost) {
  state_->table.keep_lost(std::move(lost));
}
std::uint64_t WindowEngine::uncommitted_lost() const {
  // Report no lost records while finishing a commit that was interrupted before the sink restarted: the
  // objects already uploaded for it may hold records that the log no longer has.
  return state_->redo ? 0 : count_of(state_->table.verified_lost()) + count_of(state_->closing_lost);
}
OffsetRanges WindowEngine::uncommitted_lost_ranges() const {
  if (state_->redo) return {};
  OffsetRanges ranges = state_->closing_lost;
  append_ranges(ranges, state_->table.verified_lost());
  return ranges;
}
std::uint64_t WindowEngine::buffered_weight() const {
  return state_->buffer.weight();
}

std::optional<std::int64_t> WindowEngine::complete_through() const {
  state_->update_complete_through();
  return state_->complete_through;
}

std::optional<std::int64_t> WindowEngine::losses_known_before() const {
  const State& s = *state_;
  if (s.missing) return detail::kForever;
  if (s.discovery.wanted) return std::nullopt;
  return std::max<std::int64_t>(0, std::min(s.losses_known_before, s.discovery.listed_until()));
}

EngineStatus WindowEngine::status() const {
  State& s = *state_;
  s.update_complete_through();
  EngineStatus out;
  out.state = s.phase;
  out.k = s.k;
  out.t_end = s.committed_end;
  out.complete_through = s.complete_through;
  out.safe_time = s.discovery.highest_safe_time;
  if (out.complete_through && out.safe_time)
    out.lag_us = std::max<std::int64_t>(0, detail::saturating_sub(*out.safe_time, *out.complete_through));
  out.redo = s.redo.has_value();
  out.buffered_weight = s.buffer.weight();
  out.closed_weight = s.plan ? s.plan->weight : 0;
  out.checkpoint_bytes = s.table.restored_bytes();
  out.partitions = s.table.size();
  out.swept_partitions = s.discovery.swept;
  return out;
}

}  // namespace queen::sink
