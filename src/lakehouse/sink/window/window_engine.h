// A state machine that decides what to read from one queue and when to close a window. It has no I/O, clock
// or threads. Each run of a queue restores a new engine from the KV documents.
// The owner calls take_actions(), performs each action and calls its completion method exactly once, in any
// order. During a drain, seek, discover and idle actions need not complete. No new action is issued while an
// intent, upload or commit is outstanding, but in-flight reads may complete.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "sink/format/checkpoint.h"
#include "sink/format/documents.h"
#include "sink/format/layout.h"
#include "sink/format/window_plan.h"
#include "sink/io/broker_port.h"
#include "sink/model/bounds.h"
#include "sink/window/seek.h"

namespace queen::sink {

// The owner of an engine resolves `new_queues` to one of the other two.
enum class StartFrom : std::uint8_t { latest, earliest, new_queues };

// Minimum byte limit for each entry of a fetch.
inline constexpr std::uint64_t kFetchEntryBytesMin = 4096;

struct EngineSettings {
  std::uint64_t target_bytes = 128ULL << 20;  // measured by weight_of()
  std::int64_t max_window_us = 300'000'000;   // on the broker's clock
  std::int64_t guard_us = 5'000'000;
  Align align = Align::hour;
  StartFrom start = StartFrom::latest;
  std::size_t fetch_calls_max = 4;                                   // in flight
  std::size_t seeks_max = 4;                                         // in flight
  std::size_t fetch_entries_max = kDefaultBounds.fetch_entries;      // per call
  std::uint64_t fetch_bytes_max = kDefaultBounds.fetch_entry_bytes;  // per entry
  // Payload bytes per call, divided among its entries. Bounds the memory used by in-flight fetches.
  std::uint64_t fetch_call_bytes_max = 32ULL << 20;
  std::uint32_t discovery_page = kDefaultBounds.discovery_page;
  std::int64_t discovery_slack_us = 2'000'000;
  std::uint64_t checkpoint_every = 20;  // windows; 0 = no checkpoints
  TrimErased trim_erased = {};
};

// The state read from the KV store and the bucket after the lease was acquired.
struct RestorePoint {
  std::optional<Committed> committed;
  std::optional<Intent> intent;            // ignored unless k == committed.k + 1
  std::optional<Checkpoint> checkpoint;    // ignored unless k <= committed.k
  std::optional<std::int64_t> start = {};  // the stored starting point of `latest`, µs
};

// Actions, each annotated with its completion method.
struct DiscoverAction {  // on_discovered or on_discovery_failed
  ChangedRequest request;
};
struct FetchAction {  // on_fetched or on_fetch_failed
  std::uint64_t call = 0;
  std::vector<FetchRequest> requests;
};
struct SeekAction {  // on_seek_done
  std::uint64_t seek = 0;
  std::string partition;
  SeekBounds bounds;
  std::int64_t t = 0;  // find the first offset at or after this time, in µs
  std::optional<Uuid> id = {};
};
struct IntentAction {  // on_intent_written; never for a redo
  WindowBounds bounds;
  std::uint64_t records = 0;
  OffsetRanges offsets = {};  // lost ranges, then those of the records
  std::size_t lost_ranges = 0;
  const WindowPlan* plan = nullptr;  // valid until the completion
};
struct UploadAction {                      // on_uploaded, or adopt_finished if a redo finds its manifest
  std::shared_ptr<const WindowPlan> plan;  // the engine keeps no reference
  std::optional<Intent> redo;              // if set, check for its manifest first and use its format
};
struct CommitAction {  // on_committed
  std::uint64_t k = 0;
  std::int64_t t_end = 0;
};
struct CheckpointAction {  // on_checkpoint_done; best effort
  Checkpoint checkpoint;
};
struct IdleAction {};  // wait one discovery interval, then on_idle_done
// take_actions() returns seeks, fetches and discovery in that order. Any other action is returned alone.
using Action = std::variant<DiscoverAction, IntentAction, UploadAction, CommitAction, CheckpointAction,
                            IdleAction, SeekAction, FetchAction>;

enum class EngineState : std::uint8_t { filling, intent, upload, commit };

struct EngineStatus {
  EngineState state = EngineState::filling;
  std::uint64_t k = 0;                            // last committed window; 0 = none
  std::optional<std::int64_t> t_end;              // end of window k
  std::optional<std::int64_t> complete_through;   // µs; the lake has every older record
  std::optional<std::int64_t> safe_time;          // highest that any discovery reported
  std::optional<std::int64_t> lag_us;             // max(0, safe_time - complete_through), when both are known
  bool redo = false;                              // a window of an earlier owner is being finished
  std::uint64_t buffered_weight = 0;              // records not yet in a closed window
  std::uint64_t closed_weight = 0;                // a closed window, until its upload is issued
  std::uint64_t checkpoint_bytes = 0;             // restored positions that no discovered partition has used
  std::size_t partitions = 0;                     // with a position
  std::optional<std::uint64_t> swept_partitions;  // the same, after the last complete pass
};

class WindowEngine {
 public:
  // Not thread-safe.
  WindowEngine(EngineSettings settings, RestorePoint restored);
  ~WindowEngine();
  WindowEngine(const WindowEngine&) = delete;
  WindowEngine& operator=(const WindowEngine&) = delete;

  // Returns the next actions. Returns none if the engine is waiting for completions, the queue is missing or
  // a drain has finished.
  std::vector<Action> take_actions();
  // Predicts whether take_actions() will close a window or evict records, which takes time in proportion to
  // the partitions concerned. Its other steps are short.
  bool about_to_close() const;

  // Returns the intent of an earlier run that this run has yet to commit, if any.
  const std::optional<Intent>& redo() const;
  // Skips to the commit because the upload of redo() has already finished. Requires that redo() is set and
  // on_uploaded() has not been called. The existing manifest defines the window's lost ranges.
  void adopt_finished();

  // Returns whether the owner may give the next window number to a maintenance window.
  bool between_windows() const;
  // Returns whether a position may be before the last commit, as when a new owner starts. Requires a commit.
  bool rereading() const;
  // The positions as of the last commit, unless they are before it or past a loss that no window has
  // reported. Requires between_windows() and a commit.
  std::optional<Checkpoint> checkpoint();
  // The checkpoint that was last returned or issued is in the bucket, so later ones only refer to its parts.
  void on_checkpoint_stored();
  // From now on, once more than `count` partitions (at least 1) have a row, the idle ones keep only a
  // position, and checkpoints have parts instead of names. Version 0.1 ignores those positions.
  void limit_named_partitions(std::size_t count);
  void on_maintenance_committed();

  // Completion methods.
  void on_discovered(const ChangedPage& page);
  void on_discovery_failed();  // the pass starts again at its first page
  void on_fetched(std::uint64_t call,
                  FetchResponse response);  // a wrong number of entries counts as a failure
  void on_fetch_failed(std::uint64_t call);
  void on_seek_done(std::uint64_t seek, std::optional<std::uint64_t> offset);  // nullopt if the seek failed
  void on_intent_written();
  void on_uploaded();
  void on_committed();
  void on_checkpoint_done();
  void on_idle_done();

  // `narrow` is for a node over its memory budget: the engine reads only what the window needs, in one small
  // call at a time. Reads cannot stop entirely, because a window closes only when every partition has been
  // read up to its end.
  enum class ReadPace : std::uint8_t { full, narrow };
  void set_read_pace(ReadPace pace);

  // Makes the next take_actions() close the window at the latest valid end, if there is one. If unread
  // partitions would limit the window to less than half of the buffer, the newer half is evicted instead, and
  // the window closes once the reads catch up.
  void force_close();
  // Stops reading. With FinishOpen::yes, also commits the open window if the last complete pass allows it. A
  // commit in progress always continues. At most one window commits during a drain.
  enum class FinishOpen : bool { no, yes };
  void begin_drain(FinishOpen finish_open);
  bool draining() const;
  bool committed_in_drain() const;
  // Returns true if the queue does not exist. The engine then issues no more actions.
  bool missing() const;
  // Returns true if the queue was deleted. Buffered records are committed before missing() becomes true.
  bool deleted() const;
  // Returns true if the open window holds records that a later run could not read from the log.
  bool buffers_removed_records() const;

  // Returns the starting point that `latest` chose, once. The owner persists it for RestorePoint::start.
  std::optional<std::int64_t> take_chosen_start();
  // Records that `latest` skipped; 0 in a run that began with a committed window.
  std::uint64_t records_skipped() const;
  // Offsets that left the log but may be in a window of an earlier run. The owner returns those
  // that are in none with add_lost(), before the next take_actions().
  std::vector<RemovedRange> take_unverified_lost();
  void add_lost(OffsetRanges lost);
  // Returns whether every known record up to `ts` is committed, or reported lost by a committed window.
  bool accounted_for(std::int64_t ts) const;
  bool positions_known() const;
  // Returns the first uncommitted offset of each older partition. Requires positions_known().
  Baseline baseline(std::int64_t created_before) const;
  // Returns the partitions that baseline() lacks because they have no row, if any, as the checkpoint of
  // window 0. `start` is the starting point of `latest`.
  std::optional<Checkpoint> rest_of_baseline(std::int64_t start);
  // Records known to be lost that no committed manifest names yet.
  std::uint64_t uncommitted_lost() const;
  OffsetRanges uncommitted_lost_ranges() const;

  EngineStatus status() const;
  std::uint64_t buffered_weight() const;  // O(1)
  std::optional<std::int64_t> complete_through() const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace queen::sink
