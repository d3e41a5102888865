// One run of a queue by the node that holds its lease: restore, then steps of its window engine until
// something ends it (s3-sink.md 7.4, 19). Nothing survives in memory from run to run but the status row.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "sink/commit/commit_sequence.h"
#include "sink/commit/loss_check.h"
#include "sink/runtime/sink_context.h"
#include "sink/window/window_engine.h"

namespace queen::sink {

class QueueRun {
 public:
  // `context` and `lease` outlive the run.
  QueueRun(QueueContext& context, Lease& lease);
  // Runs until the lease is lost, the queue is gone, a signal has drained it, or a step fails for good.
  Task<RunStop> run();
  // Beside run(), until `end` is set, for a run that stands in one step for long: keeps its lag true, and
  // ends it when the grace of a stop is over.
  Task<void> watch(Signal& end);

 private:
  Task<std::optional<RunStop>> start();
  Task<std::optional<RunStop>> step();
  Task<std::optional<RunStop>> perform(Action action);
  Task<std::optional<RunStop>> perform_intent(IntentAction action);
  Task<std::optional<RunStop>> perform_upload(UploadAction action);
  Task<std::optional<RunStop>> perform_commit(CommitAction action);
  Task<std::optional<RunStop>> perform_checkpoint(Checkpoint checkpoint);
  Task<void> discover(ChangedRequest request);
  Task<void> seek(SeekAction action);
  Task<std::optional<FetchedEntry>> probe(FetchRequest request);
  Task<void> read(std::vector<FetchAction> calls);
  Task<AsyncPermits::Permit> turn_to_read();
  Task<void> fetch(FetchAction action);
  Task<std::optional<RunStop>> record_start();
  Task<std::optional<RunStop>> verify_lost();
  Task<std::optional<RunStop>> record_baseline();
  Task<CallOutcome<ChangedPage>> read_page(ChangedRequest request);
  Task<void> delete_tombstones();
  Task<void> finish_drain();
  void begin_drain();
  void publish();
  void note_safe_time(std::int64_t safe_time);
  void report_lag();

  QueueContext& context_;
  Lease& lease_;
  CommitSequence sequence_;
  std::unique_ptr<WindowEngine> engine_;
  std::optional<std::int64_t> safe_time_;  // the highest that the broker told
  std::int64_t safe_time_seen_us_ = 0;     // when it last told one, monotonic
  LossCheck loss_check_{context_, lease_};
  struct {
    std::string after;                              // key of the last one given to the engine
    std::multimap<std::int64_t, std::string> keys;  // of those not yet deleted, by their newest stamp
  } tombstones_;
  bool baseline_due_ = false;
  bool acted_ = false;                         // the last step had something to do
  std::optional<std::int64_t> fetch_wait_us_;  // a fetch of this step failed: wait this long
};

}  // namespace queen::sink
