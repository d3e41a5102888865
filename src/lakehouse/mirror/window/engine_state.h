// The internal state and transitions of WindowEngine.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "mirror/window/partition_table.h"
#include "mirror/window/window_buffer.h"
#include "mirror/window/window_close.h"
#include "mirror/window/window_engine.h"

namespace queen::sink {

namespace detail {

// Retention may remove records between their listing and their read. If their partition was last written
// after the frontier, no gap shows that yet. But a later pass lists its new start, unless it was last written
// before `since`, and then the gap shows once the frontier is there.
struct Relisting {
  std::int64_t since = kNever;     // of the pass
  std::int64_t frontier = kNever;  // when it began
};

// The state of discovery. A pass is one listing, in pages, of the partitions that have changed.
struct Discovery {
  bool wanted = true;   // no window closes, and nothing is read, before another pass is complete
  bool due = false;     // the polling interval has passed, so another pass may begin
  bool parked = false;  // the broker has refused a page; the pass starts again after the polling interval
  // If set, the next pass lists the partitions written since this time, even if they have been listed before.
  std::optional<std::int64_t> list_again_from;

  // The pass that is under way. Its safe time is that of its first page, since later pages are read later.
  std::optional<ChangedRequest> next_page;
  std::int64_t pass_safe_time = kForever;
  Relisting pass;

  bool completed = false;                         // a pass has been completed since the start
  std::int64_t safe_time = kNever;                // of the last complete pass
  std::optional<std::int64_t> highest_safe_time;  // of any page
  std::optional<std::uint64_t> swept;             // the number of partitions after the last complete pass

  // Returns the time before which the last complete pass has listed every write.
  std::int64_t listed_until() const { return saturating_add(safe_time, 1); }
  void abandon_pass() { next_page.reset(); }
  void complete_pass();
};

}  // namespace detail

struct WindowEngine::State {
  explicit State(EngineSettings given) : settings(std::move(given)), table(settings.trim_erased) {}

  void restore(RestorePoint point);

  // Discovery and reads.
  Action read_step();
  ChangedRequest first_page() const;
  void discovered(ChangedPage page);
  void choose_start(const ChangedPage& page);
  void queue_not_found(const ChangedPage& page);
  void move_frontier();
  std::int64_t read_until() const;
  // Returns whether a pass has listed the partitions as they are at the time from which the sink reads. Until
  // then, each pass asks for their positions at that time.
  bool positions_known() const { return discovery.completed && discovery.listed_until() >= read_to; }
  // Returns the time before which a window may end.
  std::int64_t settled() const { return detail::saturating_sub(discovery.safe_time, settings.guard_us); }

  // Closing and committing a window.
  bool may_close() const;
  detail::CloseDecision decide() const;
  bool redo_is_read() const { return settled() >= redo->bounds.t_end && frontier >= redo->bounds.t_end; }
  void try_close();
  void try_close_redo();
  void try_close_lost_only();
  std::shared_ptr<WindowPlan> begin_closing(const WindowBounds& window);
  Action commit_step();
  void advance(EngineState from, EngineState to);
  void committed();
  void complete_action();
  bool all_committed() const {
    return phase == EngineState::filling && !redo && buffer.empty() && !table.has_lost() && !table.has_gaps();
  }
  void update_complete_through();

  EngineSettings settings;
  EngineState phase = EngineState::filling;
  bool awaiting_completion = false;  // an action has been issued, and has not completed
  Status consistent;
  bool missing = false;
  bool deleted = false;
  bool resumed = false;  // the lake has a window of the queue that this object has not read
  bool force = false;
  bool draining = false, finish_open = false, committed_in_drain = false;
  ReadPace pace = ReadPace::full;

  std::uint64_t k = 0;  // number of the last window committed to the lake
  std::optional<std::int64_t> committed_end;
  // The start of the next lake commit's time range. With QUEEN_S3_START=latest it is unset until the sink has
  // chosen where to begin.
  std::optional<std::int64_t> t_prev;
  // After a restore from a backup, records from this time on may be missing from the lake without any
  // manifest reporting them as lost. Used only until the partitions have been listed once.
  std::int64_t unreported_from = detail::kForever;
  std::optional<std::int64_t> chosen_start;
  std::optional<Intent> redo;
  bool redo_listed_again = false;          // a pass has been asked for since the records of `redo` were read
  WindowBounds closing;                    // number and time range of the window being committed to the lake
  std::shared_ptr<const WindowPlan> plan;  // the records of the lake commit in progress, until their upload
  // The offset ranges that left the log before they were copied, which the lake commit in progress will
  // report as lost.
  std::vector<LostRange> closing_lost;
  // Since when, in broker time, the sink has had lost offsets to report but no records to commit along with
  // them.
  std::optional<std::int64_t> lost_only_since;
  std::optional<Checkpoint> next_checkpoint;
  std::optional<std::int64_t> complete_through;

  detail::Discovery discovery;
  detail::PartitionTable table;
  std::uint64_t records_since_prune = 0;

  query::AppendsCursor cursor;
  std::int64_t read_to = detail::kNever;  // the reads have passed every older record
  // Equals `read_to`, except that it stays behind while the table has gaps that a fetch has yet to explain.
  std::int64_t frontier = detail::kNever;
  std::int64_t losses_known_before = detail::kNever;
  std::optional<detail::Relisting> relisting;  // the first complete pass whose `since` the frontier is before
  bool stalled = false;  // the last read or fetch has failed; it is repeated after the polling interval
  detail::WindowBuffer buffer;
};

}  // namespace queen::sink
