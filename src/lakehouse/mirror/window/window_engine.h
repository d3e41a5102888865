// A state machine that decides what to read from one queue and when to close a window. It has no I/O, clock
// or threads. Each run of a queue restores a new engine from the KV documents.
//
// A window must have exactly the queue's records of its range of time, so that another node can build it
// again from its bounds alone. The engine keeps three times, and a window ends before all of them:
//
//   committed       frontier                  safe time
//   ----|--------------|--------------------------|----------> log time
//       | buffered     | discovered, not yet read | unknown
//
// 1. A *pass* of discovery lists the partitions written since the previous pass, with their last offsets. No
//    record can appear before its *safe time*, so the engine then knows every offset up to that time.
// 2. Reads return the queue's records in time order, up to the safe time. The *frontier* is the time before
//    which every record has been read, or reported as lost (partition_table.h). If discovery finds nothing
//    unread, the frontier moves to the safe time without a read.
// 3. A window closes at the frontier or before it (window_close.h), and is committed.
//
// Since reads go by time, the buffer is always the beginning of what is left to copy. So a window can close
// whenever memory is short, however many partitions the backlog has.
//
// The owner calls next_action(), performs the action and calls its completion method, before it asks for the
// next.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/result.h"
#include "mirror/window/window_buffer.h"
#include "sink_format/checkpoint.h"
#include "sink_format/documents.h"
#include "sink_format/layout.h"
#include "sink_format/model/bounds.h"
#include "sink_format/window_plan.h"
#include "sink_runtime/config/settings.h"
#include "sink_runtime/io/broker_port.h"

namespace queen::sink {

struct EngineSettings {
  std::uint64_t target_bytes = 128ULL << 20;  // size at which a window of records closes, by weight_of()
  std::int64_t max_window_us = 300'000'000;  // age at which a window of records closes, on the broker's clock
  std::int64_t guard_us = 5'000'000;
  Align align = Align::hour;
  StartFrom start = StartFrom::latest;
  std::uint64_t read_bytes_max = kDefaultBounds.read_bytes;      // of one read or fetch
  std::size_t fetch_entries_max = kDefaultBounds.fetch_entries;  // most gaps in one fetch
  std::uint32_t discovery_page = kDefaultBounds.discovery_page;
  std::uint64_t checkpoint_every = 20;  // save the read offsets after this many committed windows; 0 = never
  TrimErased trim_erased = {};
  // Once more partitions than this have their full state in memory, idle ones keep only their read offset,
  // and checkpoints identify partitions by a fixed-size key instead of a name.
  std::size_t named_partitions_max = kDefaultBounds.named_partitions;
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
struct ReadAction {  // reads the queue's next records; then call on_read() or on_read_failed()
  ReadRequest request;
};
// Fetches by offset what reads have passed without returning it; then call on_fetched() or on_read_failed().
struct FetchAction {
  std::vector<FetchRequest> requests;
};
// Saves in the KV store which records are about to be uploaded, so that the upload can be finished after a
// crash; then call on_intent_written(). Not issued when such an upload is being finished.
struct IntentAction {
  WindowBounds bounds;
  std::uint64_t records = 0;
  // The offset ranges that the upload covers: first `lost_ranges` lost ones, then as many of those of its
  // records as an intent can hold.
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
using Action = std::variant<DiscoverAction, ReadAction, FetchAction, IntentAction, UploadAction, CommitAction,
                            CheckpointAction, IdleAction>;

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

  // Returns what the caller must do next. Returns nullopt if the previous action has not completed, the queue
  // is missing, or the engine has finished stopping (begin_drain()).
  std::optional<Action> next_action();
  // Returns whether next_action() will be slow, because it sorts the records of a window.
  bool about_to_close() const;
  // Fails if discovery, a read and a fetch have contradicted each other. The engine then issues no more
  // actions, so that no window lacks a record.
  const Status& consistent() const;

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
  // Returns whether the lake has all that the last pass has listed, so that only a change gives more to do.
  bool is_caught_up() const;
  // Returns whether discovery has established every partition's position, which it does first after a start.
  bool positions_known() const;
  // Returns the partitions' positions as of the last commit. Returns nullopt if they are not known yet, or
  // are past offsets that may be lost and that no commit has reported. Requires between_windows() and at
  // least one commit.
  std::optional<Checkpoint> checkpoint();
  // Tells the engine that its latest checkpoint of read offsets is in the bucket. Parts of it that are
  // separate objects are then reused by later checkpoints, and not written again.
  void on_checkpoint_stored();
  void on_maintenance_committed();

  // The caller reports the result of each action with one of the following methods.
  void on_discovered(ChangedPage page);
  void on_discovery_failed();  // the pass starts again at its first page
  void on_read(ReadResponse response);
  void on_fetched(const FetchResponse& response);  // it must have an entry for each request
  void on_read_failed();                           // the read or fetch is repeated after the next pass
  void on_intent_written();
  void on_uploaded();
  void on_committed();
  void on_checkpoint_done();
  void on_idle_done();

  // How far the sink reads. `narrow` is for a node over its memory budget: the engine then leaves the records
  // in the log that are too recent for a window. Reads cannot stop entirely, because only a window that has
  // been read to its end can be uploaded, and its memory freed.
  enum class ReadPace : std::uint8_t { full, narrow };
  void set_read_pace(ReadPace pace);

  // Frees memory by making the next next_action() close a window at the frontier, whatever its size and age.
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
  // Returns the oldest append of each partition that has buffered records.
  detail::ByPid<Append> first_buffered() const;

  // If the sink starts at `latest`, returns the time that this was resolved to, once. The caller saves it,
  // and passes it back in RestorePoint::start after a restart.
  std::optional<std::int64_t> take_chosen_start();
  // Returns how many existing records the start setting `latest` skipped, or 0 if an earlier owner has
  // uploaded a whole window.
  std::uint64_t records_skipped() const;
  // Returns offset ranges that left the broker's log unread, but that may have been copied to the lake before
  // this engine started. The caller searches the lake, and passes those that it lacks to add_lost() before
  // the next next_action().
  std::vector<RemovedRange> take_unverified_lost();
  void add_lost(OffsetRanges lost);
  // Returns whether every known record up to time `ts` is either committed to the lake, or reported as lost
  // in a committed manifest.
  bool accounted_for(std::int64_t ts) const;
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
  // Returns the time before which every record that left the log unread has been noticed. A window may end
  // later than that. It is unset while a pass is wanted, as after each commit.
  std::optional<std::int64_t> losses_known_before() const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace queen::sink
