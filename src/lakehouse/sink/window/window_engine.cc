#include "sink/window/window_engine.h"

#include <algorithm>
#include <utility>

#include "base/invariant.h"
#include "sink/window/engine_state.h"
#include "sink/window/window_close.h"

namespace queen::sink {

WindowEngine::WindowEngine(EngineSettings settings, RestorePoint restored)
    : state_(std::make_unique<State>(std::move(settings))) {
  state_->restore(std::move(restored));
}

WindowEngine::~WindowEngine() = default;

std::vector<Action> WindowEngine::take_actions() {
  State& s = *state_;
  std::vector<Action> actions;
  if (s.missing || s.awaiting_completion) return actions;
  if (s.next_checkpoint) {
    INVARIANT(s.phase == EngineState::filling, "a checkpoint during the commit of window {}", s.closing.k);
    s.awaiting_completion = true;
    actions.emplace_back(CheckpointAction{*std::exchange(s.next_checkpoint, std::nullopt)});
    return actions;
  }
  if (s.phase == EngineState::filling) s.try_close();
  if (s.phase != EngineState::filling) {
    actions.push_back(s.commit_step());
    return actions;
  }
  s.update_complete_through();
  if (s.draining) return actions;
  s.schedule_seeks(actions);
  s.schedule_fetches(actions);
  s.schedule_discovery(actions);
  s.schedule_idle(actions);
  return actions;
}

bool WindowEngine::about_to_close() const {
  State& s = *state_;
  if (s.phase != EngineState::filling || s.pass.completed == 0 || !s.t_prev) return false;
  if (s.pass.wanted || s.draining) return s.draining;
  if (s.table.queue_frontier(s.pass.last) >= s.wanted().end) return true;
  return !s.redo && (s.force || s.decide(detail::Forced{s.deleted}).t_end);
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

bool WindowEngine::rereading() const {
  State& s = *state_;
  return !s.missing && (s.pass.completed == 0 ||
                        s.table.queue_frontier(s.pass.last).value_or(detail::kForever) < *s.committed_end);
}

std::optional<Checkpoint> WindowEngine::checkpoint() {
  INVARIANT(between_windows(), "a checkpoint during window {}", state_->k + 1);
  State& s = *state_;
  if (s.settings.checkpoint_every == 0 || s.missing || rereading() || s.table.has_lost()) return std::nullopt;
  // Drop any older checkpoint of the partitions' offsets that is still waiting to be uploaded. The new one
  // supersedes it, and may replace objects in the bucket that the older one refers to.
  s.next_checkpoint.reset();
  return s.table.positions(s.k, *s.committed_end);
}

void WindowEngine::on_checkpoint_stored() {
  state_->table.on_positions_stored();
}

void WindowEngine::limit_named_partitions(std::size_t count) {
  state_->table.limit_rows(count);
}

void WindowEngine::on_maintenance_committed() {
  State& s = *state_;
  INVARIANT(between_windows(), "a maintenance window was committed during window {}", s.k + 1);
  ++s.k;
  if (s.settings.checkpoint_every != 0 && s.k % s.settings.checkpoint_every == 0)
    s.next_checkpoint = checkpoint();
}

void WindowEngine::on_discovered(const ChangedPage& page) {
  state_->discovered(page);
}

void WindowEngine::on_discovery_failed() {
  INVARIANT(state_->pass.page_in_flight, "an unrequested discovery page has failed");
  state_->pass.restart();
}

void WindowEngine::on_fetched(std::uint64_t call, FetchResponse response) {
  State& s = *state_;
  const auto found = s.calls.find(call);
  INVARIANT(found != s.calls.end(), "response for unknown fetch call {}", call);
  if (response.entries.size() != found->second.partitions.size()) return on_fetch_failed(call);
  const State::Call completed = std::move(found->second);
  s.calls.erase(found);
  for (std::size_t i = 0; i < completed.partitions.size(); ++i) {
    const auto& [partition, generation] = completed.partitions[i];
    s.table.apply_fetch(*partition, generation, std::move(response.entries[i]), s.wanted(),
                        completed.issued_at);
  }
  s.update_complete_through();
}

void WindowEngine::on_fetch_failed(std::uint64_t call) {
  State& s = *state_;
  const auto found = s.calls.find(call);
  INVARIANT(found != s.calls.end(), "failure for unknown fetch call {}", call);
  for (const auto& [partition, generation] : found->second.partitions) s.table.release(*partition);
  s.calls.erase(found);
}

void WindowEngine::on_seek_done(std::uint64_t seek, std::optional<std::uint64_t> offset) {
  State& s = *state_;
  const auto found = s.seeks.find(seek);
  INVARIANT(found != s.seeks.end(), "result for unknown seek {}", seek);
  const auto [partition, generation] = found->second.partitions.front();
  s.table.apply_seek(*partition, generation, offset, found->second.issued_at);
  s.seeks.erase(found);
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
  INVARIANT(state_->awaiting_completion && state_->phase == EngineState::filling,
            "no checkpoint is being written");
  state_->awaiting_completion = false;
}

void WindowEngine::on_idle_done() {
  State& s = *state_;
  s.idle_pending = false;
  s.pass.cadence_due = true;
  s.pass.parked = false;
  s.table.unpark_all();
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
bool WindowEngine::positions_known() const {
  return state_->pass.completed > 0 && state_->t_prev && state_->table.seek_candidates(1).empty();
}

Baseline WindowEngine::baseline(std::int64_t created_before) const {
  INVARIANT(positions_known(), "a baseline before every partition has a position");
  return state_->table.baseline(created_before);
}
std::optional<Checkpoint> WindowEngine::rest_of_baseline(std::int64_t start) {
  return state_->table.idle_positions(state_->k, start);
}
bool WindowEngine::buffers_removed_records() const {
  return state_->table.buffers_removed_records();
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
  return state_->table.weight();
}

std::optional<std::int64_t> WindowEngine::complete_through() const {
  state_->update_complete_through();
  return state_->complete_through;
}

EngineStatus WindowEngine::status() const {
  State& s = *state_;
  s.update_complete_through();
  EngineStatus out;
  out.state = s.phase;
  out.k = s.k;
  out.t_end = s.committed_end;
  out.complete_through = s.complete_through;
  out.safe_time = s.pass.highest_safe;
  if (out.complete_through && out.safe_time)
    out.lag_us = std::max<std::int64_t>(0, detail::saturating_sub(*out.safe_time, *out.complete_through));
  out.redo = s.redo.has_value();
  out.buffered_weight = s.table.weight();
  out.closed_weight = s.plan ? s.plan->weight : 0;
  out.checkpoint_bytes = s.table.restored_bytes();
  out.partitions = s.table.size();
  out.swept_partitions = s.pass.swept;
  return out;
}

}  // namespace queen::sink
