// The internal state and transitions of WindowEngine.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "sink/window/partition_table.h"
#include "sink/window/window_close.h"
#include "sink/window/window_engine.h"

namespace queen::sink {

namespace detail {

// The state of a discovery pass: a paged listing of the queue's partitions that have changed. An attempt is
// one traversal of all pages.
struct DiscoveryPass {
  bool wanted = true;        // the partitions must be listed again before the next lake commit can begin
  bool cadence_due = false;  // the polling interval has passed, so the partitions may be listed again
  bool running = false;
  bool page_in_flight = false;
  bool parked = false;  // listing the partitions failed, and is retried after the polling interval
  std::optional<std::int64_t> since;
  std::string after;
  std::uint64_t attempt = 0;  // number of the current attempt to list the partitions, from 1
  // The current listing of partitions reflects all records older than this time. Each page reports such a
  // time, and this is the smallest.
  std::int64_t safe_time = kForever;
  std::uint64_t rows = 0;
  std::uint64_t completed = 0;  // how many listings of the partitions have been completed since the start
  CompletePass last;
  // While there is a backlog, this many more records must be committed before the partitions are listed
  // again, which spreads the cost of listing. Starts at the number of partitions in the last listing, or at 0
  // if they fitted in one page.
  std::uint64_t rows_to_amortize = 0;
  std::optional<std::int64_t> highest_safe;
  std::optional<std::uint64_t> swept;

  // Starts listing the partitions again from the first page.
  void restart();
  void begin(std::optional<std::int64_t> from);
  void complete();
};

}  // namespace detail

struct WindowEngine::State {
  struct Call {
    // The partitions being read, each with its `generation` at the time of the request, to detect a deletion.
    std::vector<std::pair<detail::Partition*, std::uint32_t>> partitions;
    std::int64_t issued_at = detail::kNever;  // the broker's latest reported time when the request was issued
  };

  explicit State(EngineSettings given) : settings(std::move(given)), table(settings.trim_erased) {}

  void restore(RestorePoint point);
  detail::CloseDecision decide(detail::Forced forced);
  void try_close();
  void try_close_redo();
  void try_close_lost_only();
  void queue_not_found(const ChangedPage& page);
  bool all_committed() const {
    return phase == EngineState::filling && !redo && table.weight() == 0 && !table.has_lost();
  }
  bool relieve_memory_pressure();
  std::shared_ptr<WindowPlan> begin_closing(const WindowBounds& window);
  Action commit_step();
  void advance(EngineState from, EngineState to);
  void committed();
  void discovered(const ChangedPage& page);
  void schedule_seeks(std::vector<Action>& actions);
  void schedule_fetches(std::vector<Action>& actions);
  void schedule_discovery(std::vector<Action>& actions);
  void schedule_idle(std::vector<Action>& actions);
  FetchAction make_fetch(const std::vector<detail::Partition*>& batch);
  void update_complete_through();

  // Returns the timestamp from which records are still wanted. Older ones are already committed to the lake,
  // or being committed.
  std::int64_t filter() const;
  detail::TimeRange wanted() const { return {filter(), redo ? redo->bounds.t_end : ceiling}; }
  // Returns the record timestamp up to which the sink reads ahead. No more is fetched from a partition that
  // has been read that far.
  std::int64_t horizon() const;
  std::int64_t known_safe() const { return pass.highest_safe.value_or(detail::kNever); }

  EngineSettings settings;
  EngineState phase = EngineState::filling;
  // A step of a lake commit, or the write of a checkpoint, is still running.
  bool awaiting_completion = false;
  bool missing = false;
  bool deleted = false;
  bool resumed = false;  // the queue already had a commit in the lake when this object was created
  bool idle_pending = false;
  bool force = false;
  bool draining = false, finish_open = false, committed_in_drain = false;
  ReadPace pace = ReadPace::full;

  std::uint64_t k = 0;  // number of the last window committed to the lake
  std::optional<std::int64_t> committed_end;
  // The start of the next lake commit's time range. With QUEEN_S3_START=latest it is unset until the sink has
  // chosen where to begin.
  std::optional<std::int64_t> t_prev;
  // Records with this timestamp or a later one are left in the log for now. It is lowered when memory is
  // short, and reset by each commit.
  std::int64_t ceiling = detail::kForever;
  // After a restore from a backup, records from this time on may be missing from the lake without any
  // manifest reporting them as lost. Used only until the partitions have been listed once.
  std::int64_t unreported_from = detail::kForever;
  std::optional<std::int64_t> chosen_start;
  std::optional<Intent> redo;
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

  detail::DiscoveryPass pass;
  detail::PartitionTable table;
  std::map<std::uint64_t, Call> calls, seeks;
  std::uint64_t last_call = 0;
};

}  // namespace queen::sink
