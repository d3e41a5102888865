// Decides for one queue what to read and when a window closes (s3-sink.md 8, 10, 12). No I/O, no clock, no
// threads: the queue task performs the actions and feeds the answers back. One engine per run of a queue:
// restored from the KV documents, thrown away at the end of the run.
//
// The owner's loop: take_actions(), perform each, call the matching answer exactly once per action (during a
// drain, Seek, Discover and Idle may stay unanswered), repeat. Answers may come in any order and between any
// two calls. While an intent, an upload or a commit is owed nothing else is handed out; reads already in
// flight may still be answered.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "sink/broker_port.h"
#include "sink/format/checkpoint.h"
#include "sink/format/documents.h"
#include "sink/format/layout.h"
#include "sink/window/seek.h"
#include "sink/window/window_plan.h"

namespace queen::sink {

// The owner of an engine resolves `new_queues` to one of the other two.
enum class StartFrom : std::uint8_t { latest, earliest, new_queues };

// The least that an entry of a fetch asks for, however many share the call.
inline constexpr std::uint64_t kFetchEntryBytesMin = 4096;

struct EngineSettings {
  std::uint64_t target_bytes = 128ULL << 20;  // of record weight
  std::int64_t max_window_us = 300'000'000;   // on the broker's clock
  std::int64_t guard_us = 5'000'000;
  Align align = Align::hour;
  StartFrom start = StartFrom::latest;
  std::size_t fetch_calls_max = 4;             // in flight
  std::size_t seeks_max = 4;                   // handed out at a time
  std::size_t fetch_entries_max = 1024;        // per call
  std::uint64_t fetch_bytes_max = 1ULL << 20;  // per entry
  // Payload bytes asked for in one call: its entries share them, so that calls in flight stay a fixed part of
  // memory.
  std::uint64_t fetch_call_bytes_max = 32ULL << 20;
  std::uint32_t discovery_page = 1000;
  std::int64_t discovery_slack_us = 2'000'000;
  std::uint64_t full_sweep_every = 30;     // passes
  std::uint64_t prune_after_windows = 60;  // at least 2 × full_sweep_every
  std::uint64_t checkpoint_every = 20;     // windows; 0 = no checkpoints
};

// What the KV and the bucket said when the lease was taken.
struct RestorePoint {
  std::optional<Committed> committed;
  std::optional<Intent> intent;            // counts only as k = committed.k + 1, else it is stale and ignored
  std::optional<Checkpoint> checkpoint;    // counts only with k <= committed.k
  std::optional<std::int64_t> start = {};  // the stored starting point of `latest`, µs
};

// Actions, each with the answer it wants.
struct DiscoverAction {  // on_discovered or on_discovery_failed
  ChangedRequest request;
};
struct FetchAction {  // on_fetched or on_fetch_failed
  std::uint64_t call = 0;
  std::vector<FetchRequest> requests;
};
struct SeekAction {  // on_sought
  std::uint64_t seek = 0;
  std::string partition;
  SeekBounds bounds;
  std::int64_t t = 0;  // µs: wanted is the first offset stamped at or above it
  std::optional<Uuid> id = {};
};
struct IntentAction {  // on_intent_written; never for a redo
  WindowBounds bounds;
  std::uint64_t records = 0;
  OffsetRanges offsets = {};  // lost ranges, then those of the records
};
struct UploadAction {  // on_uploaded, or for a redo also adopt_finished() when a finished manifest turned up
  std::shared_ptr<const WindowPlan> plan;  // the engine keeps no share of it
  std::optional<Intent> redo;              // set for a redo: look for its manifest first; use its format
};
struct CommitAction {  // on_committed
  std::uint64_t k = 0;
  std::int64_t t_end = 0;
};
struct CheckpointAction {  // on_checkpoint_done; best effort
  Checkpoint checkpoint;
};
struct IdleAction {};  // wait one discovery interval, then on_idle_over
// take_actions() orders them: intent, upload, commit, checkpoint or idle first, then seeks, fetches,
// discovery.
using Action = std::variant<DiscoverAction, IntentAction, UploadAction, CommitAction, CheckpointAction,
                            IdleAction, SeekAction, FetchAction>;

enum class EngineState : std::uint8_t { filling, intent, upload, commit };

struct EngineStatus {
  EngineState state = EngineState::filling;
  std::uint64_t k = 0;                            // last committed window; 0 = none
  std::optional<std::int64_t> t_end;              // of it
  std::optional<std::int64_t> complete_through;   // µs: the lake misses nothing stamped below
  std::optional<std::int64_t> safe_time;          // highest that any discovery reported
  std::optional<std::int64_t> lag_us;             // max(0, safe_time - complete_through), when both are known
  bool redo = false;                              // a window of an earlier owner is being finished
  std::uint64_t buffered_weight = 0;              // of records not in a closed window
  std::uint64_t closed_weight = 0;                // of a closed window, until its upload is handed out
  std::size_t partitions = 0;                     // tracked
  std::optional<std::uint64_t> swept_partitions;  // rows of the last complete full sweep
  std::uint64_t boundaries_stepped = 0;           // empty aligned stretches passed over
  std::uint64_t fetch_calls = 0;                  // in flight
};

class WindowEngine {
 public:
  // Not thread-safe.
  WindowEngine(EngineSettings settings, RestorePoint restored);
  ~WindowEngine();
  WindowEngine(const WindowEngine&) = delete;
  WindowEngine& operator=(const WindowEngine&) = delete;

  // What to do now. Empty when everything waits for answers, when the queue is missing, and in a drain with
  // nothing left to finish.
  std::vector<Action> take_actions();

  // The intent that this run has to finish; nothing once it is committed, and when there is none.
  const std::optional<Intent>& redo() const;
  // The finished upload of redo() was found: its window goes straight to the commit. Only while redo() is set
  // and before on_uploaded; `lost` of the manifest belongs to the window.
  void adopt_finished();

  // Answers.
  void on_discovered(const ChangedPage& page);
  void on_discovery_failed();  // the pass starts again at its first page
  void on_fetched(std::uint64_t call,
                  FetchResponse answer);  // an answer of another length than asked counts as failed
  void on_fetch_failed(std::uint64_t call);
  void on_sought(std::uint64_t seek, std::optional<std::uint64_t> offset);  // nothing = the seek failed
  void on_intent_written();
  void on_uploaded();
  void on_committed();
  void on_checkpoint_done();
  void on_idle_over();

  // narrow: the node is over its memory budget. Only what blocks the close is read, one call at a time, in
  // small pieces: reading cannot stop altogether, because a window closes only once every partition is known
  // up to its end.
  enum class ReadPace : std::uint8_t { full, narrow };
  void set_read_pace(ReadPace pace);

  // The next take_actions() closes the window at the largest legal end, once; nothing when no close is legal.
  // Where unread partitions hold that end below half of what is buffered, the later half is given back to the
  // log instead, and the window closes when the reads have reached the rest.
  void force_close();
  // Stops reading. `finish_open`: force the open window closed and commit it if that is legal against the
  // last complete pass. A window in its commit sequence goes on either way. At most one window commits in a
  // drain.
  enum class FinishOpen : bool { no, yes };
  void begin_drain(FinishOpen finish_open);
  bool draining() const;
  bool committed_in_drain() const;
  // The queue does not exist here; nothing comes out of the engine any more.
  bool missing() const;
  // The queue was deleted. What was read of it is committed before it counts as missing.
  bool deleted() const;
  // The open window holds records that a later run could not read from the log.
  bool buffers_removed_records() const;

  // The starting point that `latest` has just chosen, once. The owner stores it for RestorePoint::start.
  std::optional<std::int64_t> take_chosen_start();
  // Records that `latest` skipped; 0 in a run that began with a committed window.
  std::uint64_t records_skipped() const;
  // Offsets that left the log but may be in a window of an earlier run. The owner returns those
  // that are in none with add_lost(), before the next take_actions().
  std::vector<RemovedRange> take_unverified_lost();
  void add_lost(OffsetRanges lost);
  // Whether every record known to the engine and stamped up to `ts` is committed, or named as lost by a
  // committed window.
  bool accounted_for(std::int64_t ts) const;
  // The first uncommitted offsets of the partitions created before that time; nothing until all are known.
  std::optional<Baseline> baseline(std::int64_t created_before) const;
  // Records known to be lost that no committed manifest names yet.
  std::uint64_t uncommitted_lost() const;

  EngineStatus status() const;
  std::uint64_t buffered_weight() const;  // cheap
  std::optional<std::int64_t> complete_through() const;
  std::uint64_t complete_passes() const;  // in this run

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace queen::sink
