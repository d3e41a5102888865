#include "mirror/window/engine_state.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::sink {

using detail::kForever;
using detail::kNever;
using detail::saturating_add;

void detail::Discovery::complete_pass() {
  wanted = false;
  due = false;
  list_again_from.reset();
  completed = true;
  safe_time = std::max(safe_time, pass_safe_time);
  next_page.reset();
}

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
  frontier = read_to = std::max(t_prev.value_or(kNever), redo ? redo->bounds.t_start : kNever);

  // A checkpoint from before the first commit (k = 0) only records where QUEEN_S3_START=latest began. It is
  // ignored if the setting is now `earliest`, so that the skipped records are copied after all.
  if (!point.checkpoint || point.checkpoint->k > k) return;
  if (point.checkpoint->k > 0 || point.checkpoint->t_end <= t_prev)
    table.restore_positions(*point.checkpoint);
}

// --- Discovery and reads ---

Action WindowEngine::State::read_step() {
  if (!discovery.parked && (discovery.next_page || discovery.wanted || discovery.due)) {
    if (!discovery.next_page) {
      discovery.next_page = first_page();
      discovery.pass_safe_time = kForever;
      discovery.pass = {.since = discovery.next_page->since_us.value_or(kNever), .frontier = frontier};
    }
    return DiscoverAction{*discovery.next_page};
  }
  if (discovery.wanted || stalled) return IdleAction{};

  if (table.has_gaps()) {
    constexpr std::uint64_t kEntryBytes = 4096;
    const std::size_t entries =
        std::clamp<std::size_t>(settings.read_bytes_max / kEntryBytes, 1, settings.fetch_entries_max);
    return FetchAction{table.gap_requests(entries, kEntryBytes)};
  }

  if (read_to >= read_until()) return IdleAction{};
  return ReadAction{{.cursor = cursor,
                     .from_us = read_to,
                     .end_us = discovery.listed_until(),
                     .bytes_max = settings.read_bytes_max}};
}

// The first pass lists all partitions, so that each gets a position. Later ones list only those written since
// the previous pass, because only a write can give the sink more to read.
ChangedRequest WindowEngine::State::first_page() const {
  ChangedRequest request;
  request.limit = settings.discovery_page;
  if (discovery.completed)
    request.since_us = std::min(discovery.listed_until(), discovery.list_again_from.value_or(kForever));
  if (!positions_known() && read_to != kNever) request.locate_us = read_to;
  return request;
}

// Returns the time up to which the sink reads for now.
std::int64_t WindowEngine::State::read_until() const {
  if (redo) return std::min(redo->bounds.t_end, discovery.listed_until());
  return pace == ReadPace::narrow ? settled() : discovery.listed_until();
}

void WindowEngine::State::discovered(ChangedPage page) {
  INVARIANT(discovery.next_page.has_value(), "received an unrequested discovery page");
  if (page.outcome == Discovered::bad_cursor) {
    discovery.abandon_pass();
    discovery.parked = true;
    return;
  }

  discovery.pass_safe_time = std::min(discovery.pass_safe_time, page.safe_time);
  discovery.highest_safe_time = std::max(discovery.highest_safe_time.value_or(kNever), page.safe_time);
  if (page.outcome == Discovered::no_such_queue) return queue_not_found(page);
  deleted = false;
  if (!t_prev) choose_start(page);

  const detail::PageContext context{.safe_time = page.safe_time,
                                    .t_prev = *t_prev,
                                    .located_at = discovery.next_page->locate_us,
                                    .unreported_from = unreported_from};
  for (ChangedRow& row : page.partitions) table.merge(std::move(row), context);
  if (page.next) {
    discovery.next_page->after = *page.next;
    return;
  }

  table.merge_tombstones(page.tombstones, std::min(*t_prev, std::exchange(unreported_from, kForever)));
  if (!discovery.completed) table.forget_undiscovered();
  discovery.complete_pass();
  discovery.swept = table.size();
  if (!relisting) relisting = discovery.pass;
  move_frontier();
}

// Resolves QUEEN_S3_START=latest from the first page of discovery. The start is later than every record on
// that page, so that its partitions, which were listed without asking for positions, begin at their ends.
void WindowEngine::State::choose_start(const ChangedPage& page) {
  std::int64_t start = page.safe_time;
  for (const ChangedRow& row : page.partitions) start = std::max(start, row.last_write_at + 1);
  t_prev = chosen_start = start;
  frontier = read_to = start;
  discovery.next_page->locate_us = start;
}

// Handles the response that the queue is deleted. That counts as a complete pass: its safe time was read
// before the queue was looked up, so a new queue of the same name can have no older record.
void WindowEngine::State::queue_not_found(const ChangedPage& page) {
  const std::int64_t reported_before = std::exchange(unreported_from, kForever);
  table.merge_tombstones(page.tombstones, std::min(t_prev.value_or(kForever), reported_before));
  table.lose_unread();
  deleted = true;
  missing = all_committed();
  if (missing) return;

  discovery.pass_safe_time = page.safe_time;
  discovery.complete_pass();
  move_frontier();
}

// Call this whenever a pass has ended, or a read or a fetch has returned.
void WindowEngine::State::move_frontier() {
  const bool unread = table.pass_frontier(read_to);
  if (!unread && t_prev) read_to = std::max(read_to, discovery.listed_until());

  if (!table.has_gaps()) {
    frontier = read_to;
    if (relisting && frontier >= relisting->since)
      losses_known_before = std::max(losses_known_before, std::exchange(relisting, std::nullopt)->frontier);
    if (!unread) losses_known_before = frontier;
  }
  update_complete_through();
}

// --- Closing and committing a window ---

bool WindowEngine::State::may_close() const {
  if (phase != EngineState::filling || !discovery.completed || !t_prev) return false;
  // A sink that is stopping makes no further pass, so it goes on with the last one.
  return draining ? finish_open && !committed_in_drain : !discovery.wanted;
}

detail::CloseDecision WindowEngine::State::decide() const {
  const detail::CloseInput input{.t_prev = *t_prev,
                                 .safe_time = discovery.safe_time,
                                 .frontier = frontier,
                                 .stalled = stalled,
                                 .forced = detail::Forced{force || draining || deleted}};
  return detail::decide_close(settings, input, buffer);
}

void WindowEngine::State::try_close() {
  if (!may_close()) return;
  if (redo) return try_close_redo();

  const detail::CloseDecision decision = decide();
  force = false;
  t_prev = decision.t_prev;
  if (!decision.t_end) return try_close_lost_only();
  plan = begin_closing({.k = k + 1, .t_start = *decision.t_start, .t_end = *decision.t_end});
  phase = EngineState::intent;
}

// Closes a window without records, only to report offsets that left the log before they were copied. The
// report cannot wait for a normal window, because the queue may never get another record.
void WindowEngine::State::try_close_lost_only() {
  if (!buffer.empty() || !table.has_lost()) return;
  if (!lost_only_since) lost_only_since = discovery.safe_time;
  const bool old = discovery.safe_time >= saturating_add(*lost_only_since, settings.max_window_us);
  if (frontier < settled() || !(old || deleted)) return;

  const std::int64_t start = *t_prev == kNever ? settled() - 1 : *t_prev;
  const std::int64_t end = std::min(settled(), next_boundary(settings.align, start).value_or(kForever));
  if (end <= start || !table.has_lost(end)) return;
  plan = begin_closing({.k = k + 1, .t_start = start, .t_end = end});
  phase = EngineState::intent;
}

// Closes an interrupted window again, with the bounds of its intent, once it has been read to its end.
// Uploading it sooner would replace the object in the bucket by one with fewer records.
void WindowEngine::State::try_close_redo() {
  if (!redo_is_read()) return;

  // Retention may have removed some of the window's records since their partition was listed. Normally a
  // later window could report them, but here the first attempt may have uploaded or reported them, and only
  // the redo compares with that attempt. So another pass must show what the reads have not found.
  if (!std::exchange(redo_listed_again, true)) {
    discovery.list_again_from = redo->bounds.t_start;
    discovery.abandon_pass();
    discovery.wanted = true;
  }
  if (discovery.wanted) return;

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

  const auto name_of = [this](Pid pid) { return table.name_of(pid); };
  auto closed = std::make_shared<WindowPlan>(buffer.take_window(window, name_of));
  closing_lost = closed->lost = table.take_lost(window.t_end, buffer);
  records_since_prune += closed->records;
  return closed;
}

Action WindowEngine::State::commit_step() {
  INVARIANT((plan == nullptr) == (phase == EngineState::commit),
            "the plan of window {} does not suit phase {}", closing.k, static_cast<int>(phase));
  if (phase == EngineState::upload) return UploadAction{.plan = std::move(plan), .redo = redo};
  if (phase == EngineState::commit) return CommitAction{.k = closing.k, .t_end = closing.t_end};

  INVARIANT(!redo, "a redo replaces the intent of window {}", closing.k);
  IntentAction intent{.bounds = closing,
                      .records = plan->records,
                      .offsets = plan->lost,
                      .lost_ranges = plan->lost.size(),
                      .plan = plan.get()};
  append_ranges(intent.offsets, offsets_of(*plan, kIntentRangesMax));
  return intent;
}

void WindowEngine::State::complete_action() {
  INVARIANT(awaiting_completion, "a completion in phase {}, without an action", static_cast<int>(phase));
  awaiting_completion = false;
}

void WindowEngine::State::advance(EngineState from, EngineState to) {
  INVARIANT(phase == from, "completion for phase {} arrived in phase {}", static_cast<int>(from),
            static_cast<int>(phase));
  complete_action();
  phase = to;
}

void WindowEngine::State::committed() {
  advance(EngineState::commit, EngineState::filling);
  INVARIANT(closing.k == k + 1, "window {} is committed after window {}", closing.k, k);
  k = closing.k;
  committed_end = t_prev = closing.t_end;
  redo.reset();
  closing_lost.clear();
  discovery.wanted = true;
  if (draining) committed_in_drain = true;

  // A window that was adopted from an earlier owner has not been read.
  read_to = std::max(read_to, closing.t_end);
  frontier = std::max(frontier, closing.t_end);

  // Pruning visits every row, and a backlog can have far more rows than a window has records.
  constexpr std::uint64_t kRowsPerRecord = 8;
  const bool backlog = read_to < settled();
  if (!backlog || records_since_prune * kRowsPerRecord >= table.rows()) {
    table.prune(closing.t_end);
    records_since_prune = 0;
  }

  // A checkpoint without the positions would hide an older, useful one. One that is past offsets which may be
  // lost would make a restart resume after them, and the loss would never be reported.
  const bool due = settings.checkpoint_every != 0 && k % settings.checkpoint_every == 0;
  if (due && positions_known() && !table.has_unverified_lost() && !table.has_gaps())
    next_checkpoint = table.positions(k, closing.t_end, buffer);
}

void WindowEngine::State::update_complete_through() {
  if (t_prev && *t_prev != kNever) complete_through = std::max(complete_through.value_or(*t_prev), *t_prev);

  const bool nothing_pending = phase == EngineState::filling && !redo && buffer.empty();
  const std::int64_t known = std::min(settled(), frontier);
  if (nothing_pending && t_prev && known != kNever)
    complete_through = std::max(complete_through.value_or(known), known);
}

}  // namespace queen::sink
