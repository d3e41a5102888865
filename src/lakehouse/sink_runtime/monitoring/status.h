// The status of a sink. Its tasks write it, and status requests read it from any thread.
#pragma once

#include <algorithm>
#include <boost/describe/enum.hpp>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/clock.h"
#include "base/mutex.h"
#include "sink_format/documents.h"
#include "sink_runtime/config/settings.h"

namespace queen::sink {

BOOST_DEFINE_FIXED_ENUM_CLASS(QueueState, std::uint8_t, claiming, held, restoring, filling, intent, upload,
                              commit, drained, fenced, failed, missing, crashed, released)
std::string_view name_of(QueueState state);

struct LastError {
  std::int64_t at_us = 0;  // wall-clock time of the error
  std::string message;
};

// A queue's Iceberg table, as its owner last saw it.
struct TableStatus {
  std::string metadata;  // location of the Iceberg metadata file; empty before the first snapshot
  std::uint64_t snapshot = 0;
  // How many of the sink's commits the Iceberg table omits, because their files are JSONL or no longer in the
  // bucket.
  std::uint64_t windows_omitted = 0;
  std::string error;  // why the sink cannot add its latest commits to the Iceberg table; empty if it can
  std::uint64_t rows = 0, files = 0, bytes = 0, snapshots = 0;
  std::int64_t oldest_snapshot_us = 0;
  // True if the table has reached its maximum number of Iceberg snapshots, so that old ones are dropped
  // before they reach the configured age.
  bool snapshots_capped = false;
};

// A table's entry in the AWS Glue catalog, as the node that owns the queue last saw it.
struct GlueStatus {
  std::string table;           // the table's name in Glue, as `<database>.<name>`
  std::uint64_t snapshot = 0;  // id of the Iceberg snapshot that Glue was last set to; 0 if there is none
  std::string error = {};      // why the last attempt to update Glue failed; empty if it did not
};

// The status of the merging, expiry and deletion of a queue's files, as the node that owns the queue last saw
// it.
struct MaintenanceStatus {
  bool running = false;
  std::uint64_t last_k = 0;  // number of the last commit that table maintenance made
  // The files that commits up to this number removed from the table have been deleted from the bucket too.
  std::uint64_t swept_k = 0;
  std::int64_t expired_before = 0;  // µs; older records may have been removed by the table's retention
  // Totals since the sink started on this node.
  std::uint64_t files_removed = 0, files_written = 0, bytes_written = 0, objects_deleted = 0;
  std::uint64_t waiting_fill_bytes = 0;  // see ColumnsStatus
  std::string error;                     // why the last maintenance of the table failed; empty if it did not
};

// What an operator should know about the values that a queue's columns lack.
struct ColumnsStatus {
  // A column that lacks some values, and the one that will replace it. Names include those around them.
  struct Repair {
    std::string column, successor;
    bool operator==(const Repair&) const = default;
    BOOST_DESCRIBE_CLASS(Repair, (), (column, successor), (), ())
  };
  std::vector<Repair> repairs = {};
  // Of the other columns, the one with the most misfits, and their number. Empty if none has any.
  std::string misfit_column = {};
  std::uint64_t misfits = 0;
  std::uint64_t unplaced_rows = 0;  // rows with a value that has no column
  bool automatic = false;
  // The size of the files to be filled, if that is too much to do without a request; otherwise 0.
  std::uint64_t waiting_fill_bytes = 0;
  std::optional<std::string> warning = {};
  bool operator==(const ColumnsStatus&) const = default;
};
BOOST_DESCRIBE_STRUCT(ColumnsStatus, (),
                      (repairs, misfit_column, misfits, unplaced_rows, automatic, waiting_fill_bytes,
                       warning))
// Fills in what follows from the pointer: all but the last two members.
ColumnsStatus describe_columns(const Committed& pointer);

// `building` until it is first published, and `waiting` while readers keep an earlier snapshot. It is
// `stopped` if its source is gone, and `refused` if it cannot be made.
BOOST_DEFINE_FIXED_ENUM_CLASS(LatestPhase, std::uint8_t, building, current, waiting, stopped, refused, failed)

// A queue's table of latest rows, as its owner last saw it.
struct LatestStatus {
  LatestPhase phase = LatestPhase::building;
  bool healthy = true;      // false if it needs an operator, or has failed
  std::string reason = {};  // why it is not `current`, with any remedy
  // The published table is the result of the messages before this log time, in µs.
  std::optional<std::int64_t> complete_through = {};
  std::int64_t interval_us = 0;  // the expected time between two refreshes
};
BOOST_DESCRIBE_STRUCT(LatestStatus, (), (phase, healthy, reason, complete_through, interval_us))

// How far a sink knows that the queues which are asleep have had no change.
struct QuietTime {
  std::int64_t safe_time = 0, complete_through = 0;  // log times
  std::int64_t seen_us = 0;                          // monotonic
};

// The status of one queue on this node. Times are log timestamps in µs.
struct QueueRow {
  QueueState state = QueueState::claiming;
  bool owned_here = false;
  std::string held_by;  // name of the node that holds the queue's lease, if that is another node
  std::uint64_t k = 0;
  std::optional<std::int64_t> t_end, complete_through, safe_time, lag_us;
  bool is_asleep = false;  // those times then follow the sink's QuietTime
  bool redo = false;
  std::uint64_t buffered_bytes = 0, partitions = 0;
  // Totals of what was committed to the bucket since the sink started on this node.
  std::uint64_t windows_committed = 0, records = 0, bytes = 0;
  // Lost records that any node has found and no operator has acknowledged. Set only by
  // StatusBoard::snapshot().
  std::uint64_t records_lost = 0;
  // How many partitions of the queue the sink was tracking when it last finished asking the broker for the
  // partitions that have changed.
  std::optional<std::uint64_t> swept_partitions;
  std::optional<std::uint64_t> checkpoint_age_windows;  // windows committed since the last checkpoint
  std::optional<LastError> last_error;
  // Records that this node did not copy, because they were older than the sink's start on the queue.
  std::uint64_t records_skipped = 0;
  // Records that any node has skipped as too old and no operator has acknowledged. Set only by
  // StatusBoard::snapshot().
  std::uint64_t unacknowledged_skipped = 0;
  // The `queue=…` segment of the queue's object keys, by which failed S3 requests are attributed to it.
  std::string key_segment;
  // Copying the queue or looking up a schema has failed, and no retry has succeeded yet.
  bool failing = false;
  // Set only by StatusBoard::snapshot(), for a queue that this node copies or has failed to copy.
  std::optional<bool> healthy;
  std::optional<TableStatus> table;  // unset if Iceberg tables are off, or nothing is committed yet
  std::optional<GlueStatus> glue;    // unset unless the queue has a table and AWS Glue is configured
  std::optional<MaintenanceStatus> maintenance;  // unset if table maintenance is turned off
  std::optional<LatestStatus> latest;            // unset if the queue is to have no such table
  std::vector<std::string> missing_files;        // keys of some files of the table that are not in the bucket
  std::uint64_t misfits = 0;    // values stored as NULL because they did not fit the type of their column
  std::uint64_t undecoded = 0;  // binary values that were stored without decoded JSON
  ColumnsStatus columns;
  std::string columns_warning;  // why the user-defined columns for the queue are ignored; empty if they apply

  void advance_to(const QuietTime& quiet);
};

struct BucketState {
  std::optional<bool> reachable;  // unset until the bucket has first been tested
  std::string error;
  std::optional<std::int64_t> checked_at_us;  // wall-clock time of the last request to the bucket
};
// A node's failed requests to the bucket since its last successful one. Listings and deletions do not count.
struct BucketFailures {
  std::uint64_t count = 0;  // number of all failed requests so far; never reset
  // The value of `count` when the current series of failures began; 0 if the last request succeeded.
  std::uint64_t first = 0;
  // Whether a successful test GET of the bucket (a probe) ends the current series of failures. True if the
  // series includes a failed probe or a non-retriable error. Otherwise only uploads may be failing, which a
  // GET cannot test.
  bool probe_decides = false;
  std::string error = {};  // why the last failed request to the bucket failed
};
struct AssignmentState {
  std::uint64_t nodes = 1, queues = 0, share = 0, held = 0;
  std::optional<std::string> handing_off;
};

// Whether the sink keeps up with the log for the queues that it copies on this node.
struct HealthStatus {
  bool ok = true;
  std::size_t queues = 0;  // number of queues that the health check covers
  std::string queue = {};  // if not ok, the name of the first queue that lags too far or has failed
  std::int64_t stale_us = 0;
  std::int64_t limit_us = 0;
  std::string kv_error = {};  // the last error, if the sink's KV calls keep failing
};

// The reports of records that may be missing from the lake, by KV key. A report stays until an operator
// deletes it.
using UnknownLosses = std::map<std::string, UnknownLoss>;

// Collects the status of one sink and its queues, for status requests and metrics. Thread-safe.
class StatusBoard {
 public:
  explicit StatusBoard(std::int64_t max_window_us)
      : stale_us_max_(std::max<std::int64_t>(3 * max_window_us, 30'000'000)) {}

  void set_queue(const std::string& queue, const QueueRow& row);
  void forget_queue(const std::string& queue);
  void set_quiet_time(const QuietTime& quiet);
  void set_bucket(BucketState bucket);
  // Records the result of one attempt at an S3 request, while the client may still be retrying. `error` is
  // empty on success.
  void record_attempt(const s3::Attempt& attempt, const std::string& error, std::int64_t wall_us);
  BucketFailures failures() const;
  void forget_failures();
  // Records the result of a KV call; `error` is empty on success. Once calls have failed for kKvFailingUs,
  // the sink is unhealthy, even if it holds no queue. Calls with `puts` count separately, because a node that
  // refuses them still serves the others.
  static constexpr std::int64_t kKvFailingUs = 5'000'000;
  void record_kv_call(bool puts, const std::string& error, Clock& clock);
  void forget_kv_calls();
  bool kv_is_failing() const;
  // Records that the node is giving up its queues because it cannot use the bucket (see BucketMonitor).
  // Meanwhile the status shows the bucket as unreachable, even if it responds with errors.
  void set_yielding(bool yielding);
  void set_assignment(AssignmentState assignment);
  // Records a report of records that may be missing from the lake. The sink is unhealthy while it has such a
  // report.
  void add_unknown_loss(const std::string& key, const UnknownLoss& loss);
  void set_unknown_losses(UnknownLosses losses);
  // Takes a KV row with a queue's total or acknowledged count of lost records. Rows may come in any order,
  // and more than once.
  void add_loss_count(std::string_view key, std::string_view json);
  // Replaces the counts of records that were skipped as older than the sink's start. They are replaced as a
  // whole because they can fall, when QUEEN_S3_START is changed to `earliest`.
  void set_skipped_counts(LossCounts counts);

  // Includes a queue in the health check, which compares a limit with the queue's last reported lag plus the
  // age of that report. Times are monotonic. Calling it again keeps the last report.
  void health_begin(const std::string& queue, std::int64_t now_us);
  void health_report(const std::string& queue, std::int64_t lag_us, std::int64_t now_us);
  // Removes a queue from the health check. Call it if another node holds the queue, or it was released or
  // does not exist, but not if it has failed or lost its lease.
  void health_forget(const std::string& queue);

  // A consistent copy of the sink's whole status, for the status response, the metrics and tests.
  struct Snapshot {
    std::map<std::string, QueueRow> queues;
    BucketState bucket;
    AssignmentState assignment;
    HealthStatus health;
    UnknownLosses unknown_losses;
  };
  Snapshot snapshot(std::int64_t now_us) const;

 private:
  struct Lag {
    std::int64_t reported_at_us = 0, us = 0;
    std::int64_t stale_us(std::int64_t now_us) const { return us + (now_us - reported_at_us); }
  };

  // The KV calls that have failed since the last one that succeeded. Times are monotonic.
  struct KvFailures {
    std::int64_t first_us = 0, last_us = 0;
    LastError error = {};
  };

  // Returns the current series of failed KV calls if it has lasted for kKvFailingUs, and otherwise null.
  const KvFailures* lasting_kv_failures() const REQUIRES(mutex_);
  // The following helpers each fill in a part of the result of snapshot(). Its `health` names the first
  // unhealthy queue that they find.
  HealthStatus stale_health(const std::string& queue, std::int64_t stale_us) const REQUIRES(mutex_);
  std::int64_t stale_us_of(const std::string& queue, const Lag& lag, const Snapshot& snapshot,
                           std::int64_t now_us) const REQUIRES(mutex_);
  void add_attempt_error(QueueRow& row) const REQUIRES(mutex_);
  void add_queue_health(Snapshot& snapshot, std::int64_t now_us) const REQUIRES(mutex_);
  void add_kv_failures(Snapshot& snapshot) const REQUIRES(mutex_);
  void add_losses(Snapshot& snapshot) const REQUIRES(mutex_);

  const std::int64_t stale_us_max_;
  mutable Mutex mutex_;
  std::map<std::string, QueueRow> queues_ GUARDED_BY(mutex_);
  // The last failed request to the bucket for each queue, by the `queue=…` segment of the object's key.
  std::map<std::string, LastError> attempt_errors_ GUARDED_BY(mutex_);
  QuietTime quiet_ GUARDED_BY(mutex_);
  BucketState bucket_ GUARDED_BY(mutex_);
  BucketFailures failures_ GUARDED_BY(mutex_);
  std::optional<KvFailures> failed_puts_ GUARDED_BY(mutex_);
  // The current series of failures among the KV calls that contain no put.
  std::optional<KvFailures> failed_reads_ GUARDED_BY(mutex_);
  bool yielding_ GUARDED_BY(mutex_) = false;
  AssignmentState assignment_ GUARDED_BY(mutex_);
  // The last reported lag of each queue in the health check.
  std::map<std::string, Lag> lags_ GUARDED_BY(mutex_);
  UnknownLosses unknown_losses_ GUARDED_BY(mutex_);
  LossCounts loss_counts_ GUARDED_BY(mutex_);
  LossCounts skipped_counts_ GUARDED_BY(mutex_);
};

// The lifecycle state of one tenant's sink on this node, as its SinkSupervisor tracks it.
struct UnitState {
  std::string tenant;
  std::string source = "env";      // where the sink is configured: `env`, or `cp` (control plane)
  std::string workspace;           // the workspace that defined the sink in the control plane, if any
  std::string phase = "starting";  // starting, running, standby, backoff, stopped, error
  std::string error;               // why the sink cannot run, such as invalid settings
  std::uint64_t restarts = 0;
  std::string last_exit;       // reason for the last unexpected exit
  std::int64_t uptime_us = 0;  // time since the sink last started or restarted
  std::int64_t backoff_us = 0;
};
// State shared by all sinks of the node.
struct NodeState {
  const NodeSettings& node;
  std::string_view version;
  std::uint64_t buffered_bytes = 0;
};
// Renders one sink's element of `sinks[]` in the status response, without credentials. `settings` is null if
// the configuration is invalid.
std::string unit_json(const UnitState& unit, const UnitSettings* settings, const NodeState& node,
                      const StatusBoard::Snapshot& now);

}  // namespace queen::sink
