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

// Enumerates the partitions that changed. An attempt is one traversal of all pages.
struct DiscoveryPass {
  bool wanted = true;        // the next window needs a new pass before it can close
  bool cadence_due = false;  // an idle wait is over
  bool running = false;
  bool page_in_flight = false;
  bool parked = false;  // the last page returned an error; retry after an idle wait
  std::optional<std::int64_t> since;
  std::string after;
  std::uint64_t attempt = 0;          // from 1
  std::int64_t safe_time = kForever;  // smallest over the pages of this attempt
  std::uint64_t rows = 0;
  std::uint64_t completed = 0;  // passes in this run
  CompletePass last;
  std::uint64_t rows_to_amortize = 0;  // its rows, if it had several pages, less the records closed since
  std::optional<std::int64_t> highest_safe;
  std::optional<std::uint64_t> swept;

  // Starts a new attempt at the first page.
  void restart();
  void begin(std::optional<std::int64_t> from);
  void complete();
};

}  // namespace detail

struct WindowEngine::State {
  struct Call {
    std::vector<std::pair<detail::Partition*, std::uint32_t>> partitions;  // with generation at request time
    std::int64_t issued_at = detail::kNever;                               // safe time at request time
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

  // Returns the timestamp before which records are committed or being committed.
  std::int64_t filter() const;
  detail::TimeRange wanted() const { return {filter(), redo ? redo->bounds.t_end : ceiling}; }
  // Returns the read-ahead limit. Partitions whose frontier has reached it are not fetched.
  std::int64_t horizon() const;
  std::int64_t known_safe() const { return pass.highest_safe.value_or(detail::kNever); }

  EngineSettings settings;
  EngineState phase = EngineState::filling;
  bool awaiting_completion = false;  // an intent, upload, commit or checkpoint is outstanding
  bool missing = false;
  bool deleted = false;
  bool resumed = false;  // the run began with a committed window
  bool idle_pending = false;
  bool force = false;
  bool draining = false, finish_open = false, committed_in_drain = false;
  ReadPace pace = ReadPace::full;

  std::uint64_t k = 0;  // last committed window
  std::optional<std::int64_t> committed_end;
  std::optional<std::int64_t>
      t_prev;  // start of the open window; unset until `latest` has chosen a starting point
  std::int64_t ceiling = detail::kForever;  // exclusive limit on buffered timestamps under memory pressure
  std::int64_t unreported_from = detail::kForever;  // see Committed; only until the first complete pass
  std::optional<std::int64_t> chosen_start;
  std::optional<Intent> redo;
  WindowBounds closing;                         // the window being committed
  std::shared_ptr<const WindowPlan> plan;       // its plan, until the upload is issued
  std::vector<LostRange> closing_lost;          // its lost ranges
  std::optional<std::int64_t> lost_only_since;  // safe time since which the open window has only a loss
  std::optional<Checkpoint> next_checkpoint;
  std::optional<std::int64_t> complete_through;

  detail::DiscoveryPass pass;
  detail::PartitionTable table;
  std::map<std::uint64_t, Call> calls, seeks;
  std::uint64_t last_call = 0;
};

}  // namespace queen::sink
