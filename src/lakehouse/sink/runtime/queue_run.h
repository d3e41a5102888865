// One run of a queue on the node that holds its lease. It restores the queue's state, then executes the
// window engine's actions. Only the QueueContext and the GluePublisher survive between runs.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "sink/commit/commit_sequence.h"
#include "sink/commit/loss_check.h"
#include "sink/context/sink_context.h"
#include "sink/maintenance/maintainer.h"
#include "sink/table/glue_publisher.h"
#include "sink/window/window_engine.h"

namespace queen::sink {

class QueueRun {
 public:
  // The arguments outlive the run.
  QueueRun(QueueContext& context, Lease& lease, GluePublisher& glue);
  // Runs until the lease is lost, the queue is missing or drained, or a step fails permanently.
  Task<RunStop> run();
  // Runs concurrently with run() until `end` is set. Keeps the lag current during long steps, and aborts the
  // run when the shutdown grace period expires.
  Task<void> watch(Signal& end);
  // Ends the work that run() has started in the background. Await it after run(), however that has ended.
  Task<void> finish() { return maintainer_.stop(); }

 private:
  // Starting a run.
  Task<std::optional<RunStop>> start();
  Task<std::optional<RunStop>> wait_for_missing_erasures();
  Task<std::optional<RunStop>> wait_for_derived_erasures();
  Task<void> create_engine(Restored& restored);
  Task<std::optional<RunStop>> restore_skipped(const Restored& restored);
  Task<std::optional<RunStop>> find_given_up();
  Task<std::optional<RunStop>> prepare_redo();

  // Performing the engine's actions.
  Task<std::optional<RunStop>> step();
  Task<std::optional<RunStop>> perform(Action action);
  Task<std::optional<RunStop>> perform_intent(IntentAction action);
  Task<std::optional<RunStop>> perform_upload(UploadAction action);
  Task<std::optional<RunStop>> perform_commit(CommitAction action);
  Task<std::optional<RunStop>> perform_checkpoint(Checkpoint checkpoint);
  Task<std::optional<RunStop>> write_checkpoint(Checkpoint checkpoint);
  Task<void> discover(ChangedRequest request);
  Task<CallOutcome<ChangedPage>> read_page(ChangedRequest request);
  Task<void> seek(SeekAction action);
  Task<std::optional<FetchedEntry>> probe(FetchRequest request);
  Task<AsyncSemaphore::Permit> acquire_read_permit();
  Task<CallOutcome<FetchResponse>> call_fetch(std::vector<FetchRequest> requests);
  Task<void> fetch(FetchAction action);

  // Recording, after each step, which records are skipped or lost.
  Task<std::optional<RunStop>> record_start();
  Task<std::optional<RunStop>> account_for_removed_records();
  Task<std::optional<RunStop>> verify_lost();
  Task<std::optional<RunStop>> record_baseline();
  Task<std::optional<RunStop>> end_continuation();
  Task<void> delete_tombstones();
  Task<void> delete_early_removals();

  // Updating the table after each step.
  Task<std::optional<RunStop>> update_table();
  Task<std::optional<RunStop>> maintain();
  Task<std::optional<RunStop>> commit_maintenance();
  std::int64_t complete_through() const;

  // Ending a run.
  RunStop end_for_missing_queue();
  Task<void> free_records();
  void begin_drain();
  Task<void> finish_drain();

  // Updating the queue's status.
  void publish();
  void update_safe_time(std::int64_t safe_time);
  void report_lag();

  // Runs a call of the engine that visits all its partitions, on a builder thread if they are many. No read
  // may be in flight, because its completion would use the engine at the same time.
  Task<void> run_long(std::function<void()> work) {
    return context_.sink.run_for_partitions(context_.row.partitions, std::move(work));
  }

  QueueContext& context_;
  Lease& lease_;
  GluePublisher& glue_;
  // Held during a redo, from reading the window back from the bucket until its commit.
  RecoveryPermit recovery_;
  CommitSequence sequence_;
  std::unique_ptr<WindowEngine> engine_;
  std::optional<std::int64_t> safe_time_;  // the highest reported by the broker
  std::int64_t safe_time_seen_us_ = 0;     // monotonic time of the last report
  Maintainer maintainer_{context_, lease_};
  std::int64_t last_safe_time_ = 0;  // of the last discovery, even if the queue was missing
  LossCheck loss_check_{context_, lease_};
  struct {
    std::string after;                              // key of the last tombstone passed to the engine
    std::multimap<std::int64_t, std::string> keys;  // not yet deleted, by newest timestamp
  } tombstones_;
  std::uint64_t skipped_stored_ = 0;
  // Set if an earlier run had the same starting point, and so may have counted the same skipped records.
  bool recounts_skipped_ = false;
  // The records that were in the bases of a compacted topic when the sink began the queue. They count as
  // skipped.
  std::uint64_t compacted_ = 0;
  // Records that a continuation gave up, although the log still had them when this run began. See
  // Committed::unreported_from.
  OffsetRanges given_up_;
  bool baseline_due_ = false;
  bool early_removals_left_ = false;           // the baseline is stored, and early removals may remain
  bool acted_ = false;                         // the last step had something to do
  std::optional<std::int64_t> fetch_wait_us_;  // backoff after a failed fetch in this step
  std::optional<RunStop> cannot_read_;         // set if this node's settings keep it from reading the queue
};

}  // namespace queen::sink
