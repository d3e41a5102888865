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

// Where a sink starts reading a queue that it has not copied before. The caller resolves `new_queues` to
// `latest` or `earliest` before it creates a WindowEngine.
enum class StartFrom : std::uint8_t { latest, earliest, new_queues };

// The smallest byte limit that a fetch gives to one partition.
inline constexpr std::uint64_t kFetchEntryBytesMin = 4096;

struct EngineSettings {
  std::uint64_t target_bytes = 128ULL << 20;  // size at which a window of records closes, by weight_of()
  std::int64_t max_window_us = 300'000'000;  // age at which a window of records closes, on the broker's clock
  std::int64_t guard_us = 5'000'000;
  Align align = Align::hour;
  StartFrom start = StartFrom::latest;
  std::size_t fetch_calls_max = 4;  // most fetches in flight at once
  std::size_t seeks_max = 4;        // most searches for an offset by timestamp in flight at once
  std::size_t fetch_entries_max = kDefaultBounds.fetch_entries;      // most partitions in one fetch
  std::uint64_t fetch_bytes_max = kDefaultBounds.fetch_entry_bytes;  // most bytes fetched for one partition
  // The most payload bytes of one fetch, divided among its partitions. Bounds the memory used by in-flight
  // fetches.
  std::uint64_t fetch_call_bytes_max = 32ULL << 20;
  std::uint32_t discovery_page = kDefaultBounds.discovery_page;
  std::int64_t discovery_slack_us = 2'000'000;
  std::uint64_t checkpoint_every = 20;  // save the read offsets after this many committed windows; 0 = never
  TrimErased trim_erased = {};
};

// The sink's progress on a queue, as read from the KV store and the bucket after this node acquired the
// queue's lease.
struct RestorePoint {
  std::optional<Committed> committed;
  // The saved description of the last upload that was begun. If it directly follows the last commit, it was
  // interrupted and must be finished; otherwise it is ignored.
  std::optional<Intent> intent;
  // The saved read offsets. Ignored if they are from a window later than the last committed one.
  std::optional<Checkpoint> checkpoint;
  // If the sink was told to start at `latest`, the time in µs that this meant when it first started.
  std::optional<std::int64_t> start = {};
};

// The actions that the engine asks its caller to perform. The comment on each names the method that the
// caller invokes when it is done.
struct DiscoverAction {  // lists changed partitions; then call on_discovered() or on_discovery_failed()
  ChangedRequest request;
};
struct FetchAction {  // reads records from partitions; then call on_fetched() or on_fetch_failed()
  std::uint64_t call = 0;
  std::vector<FetchRequest> requests;
};
struct SeekAction {  // searches a partition for an offset by timestamp; then call on_seek_done()
  std::uint64_t seek = 0;
  std::string partition;
  SeekBounds bounds;
  std::int64_t t = 0;  // find the first offset at or after this time, in µs
  std::optional<Uuid> id = {};
};
// Saves in the KV store which records are about to be uploaded, so that the upload can be finished after a
// crash; then call on_intent_written(). Not issued when such an upload is being finished.
struct IntentAction {
  WindowBounds bounds;
  std::uint64_t records = 0;
  // The offset ranges that the upload covers: first `lost_ranges` lost ones, then those of its records.
  OffsetRanges offsets = {};
  std::size_t lost_ranges = 0;
  const WindowPlan* plan = nullptr;  // the records to be uploaded; valid until on_intent_written()
};
// Uploads the records of one time range (a window) to the bucket; then call on_uploaded(). Call
// adopt_finished() instead if an interrupted attempt has already uploaded everything, including the manifest.
struct UploadAction {
  std::shared_ptr<const WindowPlan> plan;  // the records to upload; the engine keeps no reference to them
  // Set if this repeats an interrupted upload, which it describes. Check first whether that upload's manifest
  // exists, and use the file format recorded here.
  std::optional<Intent> redo;
};
struct CommitAction {  // commits upload number `k` to the lake; then call on_committed()
  std::uint64_t k = 0;
  std::int64_t t_end = 0;
};
struct CheckpointAction {  // saves the read offsets, best effort; then call on_checkpoint_done()
  Checkpoint checkpoint;
};
struct IdleAction {};  // waits for one polling interval; then call on_idle_done()
// A request from the engine to its caller. take_actions() may return seeks, fetches and a listing of
// partitions together, in that order. Any other action is returned alone.
using Action = std::variant<DiscoverAction, IntentAction, UploadAction, CommitAction, CheckpointAction,
                            IdleAction, SeekAction, FetchAction>;

enum class EngineState : std::uint8_t { filling, intent, upload, commit };

struct EngineStatus {
  EngineState state = EngineState::filling;
  std::uint64_t k = 0;                           // number of the last commit to the lake; 0 = none
  std::optional<std::int64_t> t_end;             // end time of the last window committed to the lake
  std::optional<std::int64_t> complete_through;  // µs; the lake has every older record
  // The latest time, in µs, before which the broker has said that no new record can appear.
  std::optional<std::int64_t> safe_time;
  std::optional<std::int64_t> lag_us;  // max(0, safe_time - complete_through), when both are known
  bool redo = false;                   // an interrupted upload is being finished
  std::uint64_t buffered_weight = 0;   // bytes of the buffered records not yet assigned to an upload
  std::uint64_t closed_weight = 0;     // bytes of the records assigned to an upload that has not begun
  // The memory for read offsets loaded from the checkpoint, whose partitions the broker has not listed yet.
  std::uint64_t checkpoint_bytes = 0;
  std::size_t partitions = 0;  // number of partitions whose read offset is being tracked
  // The number of tracked partitions when the last complete listing of partitions ended.
  std::optional<std::uint64_t> swept_partitions;
};

class WindowEngine {
 public:
  // Creates the state machine for one queue, resuming from the saved progress `restored`. Not thread-safe.
  WindowEngine(EngineSettings settings, RestorePoint restored);
  ~WindowEngine();
  WindowEngine(const WindowEngine&) = delete;
  WindowEngine& operator=(const WindowEngine&) = delete;

  // Returns the next actions for the caller to perform. Returns none if the engine is waiting for earlier
  // actions to complete, the queue is missing, or the engine has finished stopping (begin_drain()).
  std::vector<Action> take_actions();
  // Predicts whether take_actions() will be slow, because it gathers the buffered records for an upload or
  // evicts some. Both take time in proportion to the partitions concerned; everything else is quick.
  bool about_to_close() const;

  // Returns the description of an upload that was interrupted before this engine started, and that it must
  // finish first, if any.
  const std::optional<Intent>& redo() const;
  // Skips to the commit of an interrupted upload whose objects and manifest are all in the bucket. That
  // manifest decides which offsets are reported as lost. Requires that redo() is set and on_uploaded() has
  // not been called.
  void adopt_finished();

  // Returns whether no upload or commit of records is in progress, so that the caller may use the next commit
  // number for a change of its own, such as a merge of lake files.
  bool between_windows() const;
  // Returns whether some partition may still be read at offsets that are already in the lake, as after a
  // restart. Requires that a window has been committed.
  bool rereading() const;
  // Returns the partitions' read offsets as of the last commit. Returns nullopt if some have not reached the
  // end of the committed time range, or are past lost offsets that no commit has reported. Requires
  // between_windows() and at least one commit.
  std::optional<Checkpoint> checkpoint();
  // Tells the engine that its latest checkpoint of read offsets is in the bucket. Parts of it that are
  // separate objects are then reused by later checkpoints, and not written again.
  void on_checkpoint_stored();
  // Limits the memory for partitions. From now on, once more than `count` (at least 1) have their full state
  // in memory, idle ones keep only their read offset, and checkpoints identify partitions by a fixed-size key
  // instead of a name. Release 0.1 ignores offsets saved that way.
  void limit_named_partitions(std::size_t count);
  void on_maintenance_committed();

  // The caller reports the result of each action with one of the following methods.
  void on_discovered(const ChangedPage& page);
  void on_discovery_failed();  // the listing of partitions starts again at its first page
  void on_fetched(std::uint64_t call,
                  // A response with the wrong number of partitions counts as a failed fetch.
                  FetchResponse response);
  void on_fetch_failed(std::uint64_t call);
  // `offset` is the result of the search by timestamp, or nullopt if the search failed.
  void on_seek_done(std::uint64_t seek, std::optional<std::uint64_t> offset);
  void on_intent_written();
  void on_uploaded();
  void on_committed();
  void on_checkpoint_done();
  void on_idle_done();

  // How fast the sink reads. `narrow` is for a node over its memory budget: the engine reads only what the
  // next upload needs, in one small fetch at a time. Reads cannot stop entirely, because a time range can be
  // uploaded, and its memory freed, only when every partition has been read to its end.
  enum class ReadPace : std::uint8_t { full, narrow };
  void set_read_pace(ReadPace pace);

  // Frees memory by making the next take_actions() start an upload early, up to the latest time to which all
  // partitions have been read. If lagging partitions would limit that to less than half of the buffered
  // records, the newer half is evicted instead, and the upload starts once the reads catch up.
  void force_close();
  // begin_drain() makes the engine stop reading, before it shuts down. With FinishOpen::yes, it also commits
  // the buffered records up to the time of the last complete listing of partitions. A commit in progress
  // always continues, and at most one commit completes during a drain.
  enum class FinishOpen : bool { no, yes };
  void begin_drain(FinishOpen finish_open);
  bool draining() const;
  bool committed_in_drain() const;
  // Returns true if the queue does not exist. The engine then issues no more actions.
  bool missing() const;
  // Returns true if the queue was deleted. Buffered records are committed before missing() becomes true.
  bool deleted() const;
  // Returns true if records are buffered that the broker's log no longer has, so that they would be lost if
  // the sink restarted.
  bool buffers_removed_records() const;

  // If the sink starts at `latest`, returns the time that this was resolved to, once. The caller saves it,
  // and passes it back in RestorePoint::start after a restart.
  std::optional<std::int64_t> take_chosen_start();
  // Returns how many existing records the start setting `latest` skipped, or 0 if a window was already
  // committed when this engine started.
  std::uint64_t records_skipped() const;
  // Returns offset ranges that left the broker's log unread, but that may have been copied to the lake before
  // this engine started. The caller searches the lake, and passes those that it lacks to add_lost() before
  // the next take_actions().
  std::vector<RemovedRange> take_unverified_lost();
  void add_lost(OffsetRanges lost);
  // Returns whether every known record up to time `ts` is either committed to the lake, or reported as lost
  // in a committed manifest.
  bool accounted_for(std::int64_t ts) const;
  bool positions_known() const;
  // Returns the first offset that is not in the lake yet, for each partition created before `created_before`.
  // Call it only once every partition's read offset is known (positions_known()).
  Baseline baseline(std::int64_t created_before) const;
  // baseline() omits idle partitions for which only a read offset is kept. This returns those offsets, if
  // any, as a checkpoint that precedes the first commit. `start` is the time from which the queue is copied
  // to the lake.
  std::optional<Checkpoint> rest_of_baseline(std::int64_t start);
  // Returns how many records are known to have left the log before reaching the lake, and are not yet
  // reported as lost in a committed manifest.
  std::uint64_t uncommitted_lost() const;
  OffsetRanges uncommitted_lost_ranges() const;

  EngineStatus status() const;
  std::uint64_t buffered_weight() const;  // bytes of the records not yet in a closed window; O(1)
  std::optional<std::int64_t> complete_through() const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace queen::sink
