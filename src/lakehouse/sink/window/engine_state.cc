#include "sink/window/engine_state.h"

#include <algorithm>

#include "base/invariant.h"
#include "sink/window/window_close.h"

namespace queen::sink {

using detail::kForever;
using detail::kNever;
using detail::saturating_add;
using detail::saturating_sub;

namespace detail {

void DiscoveryPass::restart() {
  page_in_flight = false;
  after.clear();
  safe_time = kForever;
  rows = 0;
  ++attempt;
}

void DiscoveryPass::begin(std::optional<std::int64_t> from) {
  INVARIANT(!running, "a pass begins during attempt {}", attempt);
  restart();
  running = true;
  since = from;
}

void DiscoveryPass::complete() {
  INVARIANT(running, "attempt {} completes twice", attempt);
  INVARIANT(!page_in_flight, "attempt {} completes before its last page", attempt);
  running = false;
  wanted = false;
  cadence_due = false;
  ++completed;
  last = {attempt, safe_time};
}

}  // namespace detail

void WindowEngine::State::restore(RestorePoint point) {
  if (point.committed) {
    resumed = true;
    k = point.committed->k;
    committed_end = point.committed->t_end;
    t_prev = point.committed->t_end;
    unreported_from = point.committed->unreported_from.value_or(kForever);
  }
  if (point.intent && point.intent->bounds.k == k + 1) redo = std::move(point.intent);
  if (!point.committed && settings.start == StartFrom::earliest) t_prev = kNever;
  if (!point.committed && settings.start == StartFrom::latest)
    t_prev = redo && !point.start ? redo->bounds.t_start : point.start;
  if (!point.checkpoint || point.checkpoint->k > k) return;
  // Loads the checkpoint's read offsets. A checkpoint from before the first commit (k = 0) only records where
  // QUEEN_S3_START=latest began. It is ignored if the setting is now `earliest`, so that the skipped records
  // are copied after all.
  if (point.checkpoint->k > 0 || point.checkpoint->t_end <= t_prev)
    table.restore_positions(*point.checkpoint);
}

std::int64_t WindowEngine::State::filter() const {
  if (phase != EngineState::filling) return closing.t_end;
  const std::int64_t end = t_prev.value_or(kNever);
  return redo ? std::max(end, redo->bounds.t_start) : end;
}

std::int64_t WindowEngine::State::horizon() const {
  if (redo) return redo->bounds.t_end;
  const std::int64_t unit = align_unit_us(settings.align).value_or(settings.max_window_us);
  const auto boundary = detail::boundary_of(settings.align, t_prev.value_or(kNever), table.min_timestamp());
  const std::int64_t end =
      std::min(saturating_sub(pass.last.safe_time, settings.guard_us), boundary.value_or(kForever));
  return std::min(ceiling, pace == ReadPace::full ? saturating_add(end, unit) : end);
}

// Returns whether the buffered records should be committed to the lake now to free memory. A commit can take
// only records up to the time that the slowest partition has been read to. If most are newer than that, the
// newer half is dropped instead, to be read again later.
bool WindowEngine::State::relieve_memory_pressure() {
  const bool under_pressure = std::exchange(force, false);
  if (!under_pressure && ceiling == kForever) return false;
  const std::int64_t frontier = table.queue_frontier(pass.last).value_or(kForever);
  if (frontier >= std::min(ceiling, saturating_sub(pass.last.safe_time, settings.guard_us))) return true;
  const auto middle = under_pressure ? table.median_timestamp() : std::nullopt;
  if (!middle) return false;
  if (frontier > *middle) return true;
  ceiling = std::min(ceiling, *middle + 1);
  table.evict_from(ceiling);
  return false;
}

detail::CloseDecision WindowEngine::State::decide(detail::Forced forced) {
  INVARIANT(t_prev.has_value(), "window {} has no start", k + 1);
  INVARIANT(pass.completed > 0, "window {} may close before any pass", k + 1);
  const detail::CloseInput input{*t_prev, pass.last.safe_time, table.queue_frontier(pass.last),
                                 table.reading_from(), forced};
  return detail::decide_close(settings, input, table);
}

void WindowEngine::State::try_close() {
  if (pass.completed == 0 || !t_prev) return;
  if (draining && (!finish_open || committed_in_drain)) return;
  if (redo) return try_close_redo();
  // No lake commit begins until the awaited listing of the changed partitions has arrived. A sink that is
  // stopping requests no listing, so it goes on with the last one.
  if (pass.wanted && !draining) return;
  const bool forced = draining || deleted || relieve_memory_pressure();
  auto decision = decide(detail::Forced{forced});
  t_prev = decision.t_prev;
  if (!decision.t_end) return try_close_lost_only();
  if (decision.by_size) decision.t_end = std::min(*decision.t_end, table.size_end(settings.target_bytes));
  plan = begin_closing({k + 1, *decision.t_start, *decision.t_end});
  phase = EngineState::intent;
}

// Starts a lake commit without records, only to report offsets that left the log before they were copied. The
// report cannot wait for a normal commit, because the queue may never get another record.
void WindowEngine::State::try_close_lost_only() {
  if (table.weight() > 0 || !table.has_lost()) return;
  const std::int64_t known = saturating_sub(pass.last.safe_time, settings.guard_us);
  if (!lost_only_since) lost_only_since = pass.last.safe_time;
  const bool old = pass.last.safe_time >= saturating_add(*lost_only_since, settings.max_window_us);
  if (!deleted && (!old || table.queue_frontier(pass.last).value_or(kForever) < known)) return;
  const std::int64_t start = *t_prev == kNever ? known - 1 : *t_prev;
  const std::int64_t end = std::min(known, next_boundary(settings.align, start).value_or(kForever));
  if (end <= start || !table.has_lost(end)) return;
  plan = begin_closing({k + 1, start, end});
  phase = EngineState::intent;
}

// Starts to repeat an interrupted lake commit, with the time range that was stored for it. Does nothing until
// every record of that range has been read again; uploading sooner would replace the object in the bucket by
// one with fewer records.
void WindowEngine::State::try_close_redo() {
  const std::int64_t end = redo->bounds.t_end;
  if (saturating_sub(pass.last.safe_time, settings.guard_us) < end) return;
  if (table.queue_frontier(pass.last).value_or(kForever) < end) return;
  plan = begin_closing(redo->bounds);
  phase = EngineState::upload;
}

std::shared_ptr<WindowPlan> WindowEngine::State::begin_closing(const WindowBounds& window) {
  INVARIANT(phase == EngineState::filling, "window {} closes in phase {}", window.k, static_cast<int>(phase));
  INVARIANT(window.k == k + 1, "window {} closes after window {}", window.k, k);
  INVARIANT(plan == nullptr, "window {} closes before window {} is uploaded", window.k, plan->bounds.k);
  INVARIANT(closing_lost.empty(), "window {} inherits {} lost ranges", window.k, closing_lost.size());
  closing = window;
  lost_only_since.reset();
  auto closed = std::make_shared<WindowPlan>(table.take_window(window));
  closing_lost = closed->lost;
  pass.rows_to_amortize -= std::min(pass.rows_to_amortize, closed->records);
  return closed;
}

Action WindowEngine::State::commit_step() {
  INVARIANT(!awaiting_completion, "two steps of window {} at once", closing.k);
  INVARIANT((plan == nullptr) == (phase == EngineState::commit),
            "the plan of window {} does not suit phase {}", closing.k, static_cast<int>(phase));
  awaiting_completion = true;
  if (phase == EngineState::intent) {
    INVARIANT(!redo, "a redo replaces the intent of window {}", closing.k);
    IntentAction intent{closing, plan->records, plan->lost, plan->lost.size(), plan.get()};
    append_ranges(intent.offsets, offsets_of(*plan));
    return intent;
  }
  if (phase == EngineState::upload) return UploadAction{std::move(plan), redo};
  return CommitAction{closing.k, closing.t_end};
}

void WindowEngine::State::advance(EngineState from, EngineState to) {
  INVARIANT(phase == from && awaiting_completion, "completion for phase {} arrived in phase {}",
            static_cast<int>(from), static_cast<int>(phase));
  phase = to;
  awaiting_completion = false;
}

void WindowEngine::State::committed() {
  advance(EngineState::commit, EngineState::filling);
  INVARIANT(closing.k == k + 1, "window {} is committed after window {}", closing.k, k);
  k = closing.k;
  committed_end = closing.t_end;
  t_prev = closing.t_end;
  // If enough records for another full commit are already buffered, keep using the last listing of changed
  // partitions, which is still valid for records older than it. Listing every partition again can cost far
  // more than a commit.
  const bool backlog = !redo && !deleted && table.weight() >= settings.target_bytes;
  pass.wanted = !backlog || pass.rows_to_amortize == 0;
  redo.reset();
  closing_lost.clear();
  ceiling = kForever;
  if (draining) committed_in_drain = true;
  if (pass.wanted) table.prune(closing.t_end);
  // Save the partitions' read offsets every `checkpoint_every` windows, but not before the partitions have
  // been listed once: an empty checkpoint would hide an older, useful one.
  const bool due = settings.checkpoint_every != 0 && k % settings.checkpoint_every == 0;
  // The read offsets are not checkpointed while some offsets have left the log unread, and the lake has yet
  // to be searched for them. A restart would resume after them, and a loss would never be reported.
  if (due && pass.completed > 0 && !table.has_unverified_lost())
    next_checkpoint = table.positions(k, closing.t_end);
}

// Handles the response that the queue is deleted, when its partitions were being listed. That counts as a
// complete listing up to `page.safe_time`: the time was read before the queue was looked up, so a new queue
// of the same name can have no older record.
void WindowEngine::State::queue_not_found(const ChangedPage& page) {
  const std::int64_t safe_time = page.safe_time;
  table.merge_tombstones(page, std::min(t_prev.value_or(kForever), std::exchange(unreported_from, kForever)));
  deleted = true;
  table.drop_unread(safe_time);
  missing = all_committed();
  if (missing) return;
  pass.page_in_flight = false;
  pass.safe_time = safe_time;
  pass.highest_safe = std::max(known_safe(), safe_time);
  pass.complete();
}

void WindowEngine::State::discovered(const ChangedPage& page) {
  INVARIANT(pass.page_in_flight, "received an unrequested discovery page");
  if (page.error == kErrorUnknown) return queue_not_found(page);
  if (!page.error.empty()) {
    pass.restart();
    pass.parked = true;
    return;
  }
  pass.page_in_flight = false;
  pass.safe_time = std::min(pass.safe_time, page.safe_time);
  pass.highest_safe = std::max(pass.highest_safe.value_or(page.safe_time), page.safe_time);
  deleted = false;
  pass.rows += page.partitions.size();
  // A partition that the first listing did not include was created after this sink started. It is read from
  // its start, without a search by timestamp.
  const bool from_log_start = settings.start == StartFrom::earliest || pass.completed > 0;
  const detail::PageContext context{
      page.safe_time, pass.attempt, from_log_start, t_prev, pass.completed == 0 && (k > 0 || redo),
      unreported_from};
  for (const ChangedRow& row : page.partitions) table.merge(row, context);
  // With QUEEN_S3_START=latest, the time from which records are copied is chosen only now, after the listed
  // partitions were positioned at their ends. It must be later than every skipped record. Otherwise a node
  // that repeats the first commit, and finds its records by time, would include skipped ones.
  if (!t_prev) {
    t_prev = page.safe_time;
    for (const ChangedRow& row : page.partitions) t_prev = std::max(*t_prev, row.last_write_at + 1);
    chosen_start = t_prev;
  }
  if (page.next) {
    pass.after = *page.next;
    return;
  }
  table.merge_tombstones(page, std::min(*t_prev, std::exchange(unreported_from, kForever)));
  if (pass.completed == 0) table.forget_undiscovered();
  pass.complete();
  pass.swept = table.size();
  pass.rows_to_amortize = pass.rows > settings.discovery_page ? pass.rows : 0;
  update_complete_through();
}

void WindowEngine::State::schedule_seeks(std::vector<Action>& actions) {
  INVARIANT(seeks.size() <= settings.seeks_max, "{} seeks, above the limit of {}", seeks.size(),
            settings.seeks_max);
  for (const auto& [frontier, partition] : table.seek_candidates(settings.seeks_max - seeks.size())) {
    INVARIANT(partition->position_pending, "{} is sought, but is at offset {}", partition->name,
              partition->next);
    partition->in_flight = true;
    const std::uint64_t id = ++last_call;
    seeks[id] = {{{partition, partition->generation}}, known_safe()};
    actions.emplace_back(SeekAction{id,
                                    partition->name,
                                    {partition->log_start, partition->last_offset},
                                    t_prev.value_or(kNever),
                                    partition->id});
  }
}

void WindowEngine::State::schedule_fetches(std::vector<Action>& actions) {
  // Fetch no records until all partitions have been listed once. Before that nothing can be committed to the
  // lake, and nothing would limit how much is buffered.
  if (pass.completed == 0) return;
  // Fetch nothing between the pages of a listing of partitions. With a fetch after every page, the listing
  // would never end while partitions are created faster than they are read.
  if (pass.running && !pass.after.empty()) return;
  const bool narrow = pace == ReadPace::narrow;
  const std::size_t calls_max = narrow ? 1 : settings.fetch_calls_max;
  const std::size_t entries_max =
      narrow ? std::min<std::size_t>(settings.fetch_entries_max, 256) : settings.fetch_entries_max;
  if (calls.size() >= calls_max) return;
  const std::int64_t end = horizon();
  std::vector<detail::Partition*> batch;
  for (const auto& [frontier, partition] : table.fetch_candidates((calls_max - calls.size()) * entries_max)) {
    if (frontier >= end) break;
    batch.push_back(partition);
    if (batch.size() < entries_max) continue;
    actions.emplace_back(make_fetch(batch));
    batch.clear();
  }
  if (!batch.empty()) actions.emplace_back(make_fetch(batch));
  INVARIANT(calls.size() <= calls_max, "{} fetches, above the limit of {}", calls.size(), calls_max);
}

FetchAction WindowEngine::State::make_fetch(const std::vector<detail::Partition*>& batch) {
  INVARIANT(!batch.empty(), "a fetch of no partition");
  const std::uint64_t share = std::max(kFetchEntryBytesMin, settings.fetch_call_bytes_max / batch.size());
  const std::uint64_t bytes =
      pace == ReadPace::narrow ? kFetchEntryBytesMin : std::min(settings.fetch_bytes_max, share);
  FetchAction action{++last_call, {}};
  Call& call = calls[action.call];
  call.issued_at = known_safe();
  for (detail::Partition* partition : batch) {
    INVARIANT(!partition->in_flight, "{} is read twice at once", partition->name);
    INVARIANT(!partition->caught_up(), "{} is fetched at {}, after its last offset {}", partition->name,
              partition->next, partition->last_offset);
    partition->in_flight = true;
    call.partitions.emplace_back(partition, partition->generation);
    action.requests.push_back({partition->name, partition->next, bytes});
  }
  return action;
}

void WindowEngine::State::schedule_discovery(std::vector<Action>& actions) {
  if (pass.page_in_flight || pass.parked) return;
  if (!pass.running) {
    const bool reading = !calls.empty() || !seeks.empty();
    if (!pass.wanted && (!pass.cadence_due || reading)) return;
    // The first listing asks for all partitions, so that each gets a read offset. Later ones ask only for
    // recently written partitions, because only a write can give the sink more to do.
    const bool all = pass.completed == 0 || !complete_through;
    pass.begin(all ? std::nullopt
                   : std::optional(saturating_sub(*complete_through, settings.discovery_slack_us)));
  }
  pass.page_in_flight = true;
  actions.emplace_back(DiscoverAction{{pass.since, pass.after, settings.discovery_page}});
}

void WindowEngine::State::schedule_idle(std::vector<Action>& actions) {
  const bool waiting = pass.page_in_flight || idle_pending || !calls.empty() || !seeks.empty();
  if (!actions.empty() || waiting) return;
  idle_pending = true;
  actions.emplace_back(IdleAction{});
}

void WindowEngine::State::update_complete_through() {
  if (t_prev && *t_prev != kNever) complete_through = std::max(complete_through.value_or(*t_prev), *t_prev);
  const bool nothing_pending = phase == EngineState::filling && !redo && table.weight() == 0;
  if (!nothing_pending || pass.completed == 0 || !t_prev) return;
  const std::int64_t frontier = table.queue_frontier(pass.last).value_or(kForever);
  const std::int64_t known = std::min(saturating_sub(pass.last.safe_time, settings.guard_us), frontier);
  if (known == kNever) return;
  complete_through = std::max(complete_through.value_or(known), known);
}

}  // namespace queen::sink
