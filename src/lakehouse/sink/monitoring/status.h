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
#include "sink/config/settings.h"
#include "sink/format/documents.h"

namespace queen::sink {

BOOST_DEFINE_FIXED_ENUM_CLASS(QueueState, std::uint8_t, claiming, held, restoring, filling, intent, upload,
                              commit, drained, fenced, failed, missing, crashed, released)
std::string_view name_of(QueueState state);

struct LastError {
  std::int64_t at_us = 0;  // wall clock
  std::string message;
};

// A queue's Iceberg table, as its owner last saw it.
struct TableStatus {
  std::string metadata;  // location; empty until the first snapshot is committed
  std::uint64_t snapshot = 0;
  std::uint64_t windows_omitted = 0;  // JSONL, or no longer in the bucket
  std::string error;                  // why the table cannot catch up with the committed windows
  std::uint64_t rows = 0, files = 0, bytes = 0, snapshots = 0;
  std::int64_t oldest_snapshot_us = 0;
  bool snapshots_capped = false;  // snapshots are dropped for their number, before they are old
};

// A table's entry in Glue, as the queue's owner last saw it.
struct GlueStatus {
  std::string table;           // `<database>.<name>`
  std::uint64_t snapshot = 0;  // as of the last successful attempt; 0 if there is none
  std::string error = {};      // of the last attempt
};

// The maintenance of a queue, as its owner last saw it.
struct MaintenanceStatus {
  bool running = false;
  std::uint64_t last_k = 0;         // the last maintenance window
  std::uint64_t swept_k = 0;        // see MaintenanceState
  std::int64_t expired_before = 0;  // µs
  // Totals since the sink started on this node.
  std::uint64_t files_removed = 0, files_written = 0, bytes_written = 0, objects_deleted = 0;
  std::string error;  // of the last pass
};

// The status of one queue on this node. Times are log timestamps in µs.
struct QueueRow {
  QueueState state = QueueState::claiming;
  bool owned_here = false;
  std::string held_by;  // when held by another node
  std::uint64_t k = 0;
  std::optional<std::int64_t> t_end, complete_through, safe_time, lag_us;
  bool redo = false;
  std::uint64_t buffered_bytes = 0, partitions = 0;
  std::uint64_t windows_committed = 0, records = 0, bytes = 0;  // since the sink started here
  std::uint64_t records_lost = 0;                 // in snapshots: found by any node, and not acknowledged
  std::optional<std::uint64_t> swept_partitions;  // known after the last complete discovery pass
  std::optional<std::uint64_t> checkpoint_age_windows;  // committed k − k of the last checkpoint
  std::optional<LastError> last_error;
  std::uint64_t records_skipped = 0;             // by this node, when it began the queue
  std::uint64_t unacknowledged_skipped = 0;      // in snapshots: by any node
  std::string key_segment;                       // `queue=…`, to match requests to the queue
  bool failing = false;                          // a run or a schema lookup failed, and no retry succeeded
  std::optional<bool> healthy;                   // in snapshots, for a queue that runs or failed on this node
  std::optional<TableStatus> table;              // unset if it is turned off, or there is no window yet
  std::optional<GlueStatus> glue;                // unset without a Glue database or a table
  std::optional<MaintenanceStatus> maintenance;  // unset if it is turned off
  std::vector<std::string> missing_files;        // keys of some files of the table that are not in the bucket
  std::uint64_t misfits = 0;                     // the sum of Committed::misfits
  std::uint64_t undecoded = 0;                   // of Committed::decoding
  std::string columns_warning;                   // why the queue's columns document is ignored
};

struct BucketState {
  std::optional<bool> reachable;  // unset before the first probe
  std::string error;
  std::optional<std::int64_t> checked_at_us;  // wall clock
};
// The failed attempts of a node since its last successful one. Listings and deletions do not count.
struct BucketFailures {
  std::uint64_t count = 0;  // of all failed attempts so far
  std::uint64_t first = 0;  // `count` at the first of the current failures; 0 if the last attempt succeeded
  // Whether a successful probe ends the current failures. It does if a probe was among them, or an error that
  // is not retried. Otherwise a probe proves nothing, because only uploads may be failing.
  bool probe_decides = false;
  std::string error = {};  // of the last failed attempt
};
struct AssignmentState {
  std::uint64_t nodes = 1, queues = 0, share = 0, held = 0;
  std::optional<std::string> handing_off;
};

// Whether the queues on this node keep up with the log.
struct HealthStatus {
  bool ok = true;
  std::size_t queues = 0;  // number of tracked queues
  std::string queue = {};  // if not ok, the first stale queue by name
  std::int64_t stale_us = 0;
  std::int64_t limit_us = 0;
  std::string kv_error = {};  // the last error, if the sink's KV calls keep failing
};

// The reports that no operator has deleted yet, by KV key.
using UnknownLosses = std::map<std::string, UnknownLoss>;

// Thread-safe.
class StatusBoard {
 public:
  explicit StatusBoard(std::int64_t max_window_us)
      : stale_us_max_(std::max<std::int64_t>(3 * max_window_us, 30'000'000)) {}

  void set_queue(const std::string& queue, const QueueRow& row);
  void forget_queue(const std::string& queue);
  void set_bucket(BucketState bucket);
  // Publishes the result of an attempt while the client may still be retrying. `error` is empty on success.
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
  // While the node yields its queues (see BucketMonitor), snapshots show the bucket as unreachable, even if
  // it responds with errors.
  void set_yielding(bool yielding);
  void set_assignment(AssignmentState assignment);
  // The sink is unhealthy while it has an unknown loss.
  void add_unknown_loss(const std::string& key, const UnknownLoss& loss);
  void set_unknown_losses(UnknownLosses losses);
  // See LossCounts::add().
  void add_loss_count(std::string_view key, std::string_view json);
  // Unlike the loss counts, which only grow, the skipped counts are replaced as a whole, because a change to
  // `earliest` lowers a total.
  void set_skipped_counts(LossCounts counts);

  // The health check tracks a queue from health_begin() on. Its staleness is its last reported lag plus the
  // age of that report. Times are monotonic. Beginning again keeps the last report.
  void health_begin(const std::string& queue, std::int64_t now_us);
  void health_report(const std::string& queue, std::int64_t lag_us, std::int64_t now_us);
  // Stops tracking a queue that is held elsewhere, drained or missing. Failed and fenced queues stay tracked.
  void health_forget(const std::string& queue);

  // A consistent copy of everything, for the status, the metrics and tests.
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

  // Returns null unless calls have failed for kKvFailingUs.
  const KvFailures* lasting_kv_failures() const REQUIRES(mutex_);
  // The steps of snapshot(). `snapshot.health` names the first unhealthy queue that they find.
  HealthStatus stale_health(const std::string& queue, std::int64_t stale_us) const REQUIRES(mutex_);
  void add_attempt_error(QueueRow& row) const REQUIRES(mutex_);
  void add_queue_health(Snapshot& snapshot, std::int64_t now_us) const REQUIRES(mutex_);
  void add_kv_failures(Snapshot& snapshot) const REQUIRES(mutex_);
  void add_losses(Snapshot& snapshot) const REQUIRES(mutex_);

  const std::int64_t stale_us_max_;
  mutable Mutex mutex_;
  std::map<std::string, QueueRow> queues_ GUARDED_BY(mutex_);
  // The last failed request to the bucket for each queue, by QueueRow::key_segment.
  std::map<std::string, LastError> attempt_errors_ GUARDED_BY(mutex_);
  BucketState bucket_ GUARDED_BY(mutex_);
  BucketFailures failures_ GUARDED_BY(mutex_);
  std::optional<KvFailures> failed_puts_ GUARDED_BY(mutex_);
  std::optional<KvFailures> failed_reads_ GUARDED_BY(mutex_);  // of all calls without a put
  bool yielding_ GUARDED_BY(mutex_) = false;
  AssignmentState assignment_ GUARDED_BY(mutex_);
  std::map<std::string, Lag> lags_ GUARDED_BY(mutex_);  // of the tracked queues
  UnknownLosses unknown_losses_ GUARDED_BY(mutex_);
  LossCounts loss_counts_ GUARDED_BY(mutex_);
  LossCounts skipped_counts_ GUARDED_BY(mutex_);
};

// The supervisor's view of one sink.
struct UnitState {
  std::string tenant;
  std::string source = "env";      // or `cp`: the control plane
  std::string workspace;           // empty unless the source is `cp`
  std::string phase = "starting";  // starting, running, standby, backoff, stopped, error
  std::string error;               // why it cannot run
  std::uint64_t restarts = 0;
  std::string last_exit;       // reason for the last unexpected exit
  std::int64_t uptime_us = 0;  // duration of the current run
  std::int64_t backoff_us = 0;
};
// State shared by all sinks of the node.
struct NodeState {
  const NodeSettings& node;
  std::string_view version;
  std::uint64_t buffered_bytes = 0;
};
// Renders one element of `sinks[]`, without credentials. `settings` is null if the configuration is invalid.
std::string unit_json(const UnitState& unit, const UnitSettings* settings, const NodeState& node,
                      const StatusBoard::Snapshot& now);

}  // namespace queen::sink
