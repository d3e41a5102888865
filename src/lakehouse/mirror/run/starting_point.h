// Stores where the copy of a queue begins: the time, the number of older records that are skipped, and the
// baseline, which gives the first offset to copy of each partition that is older than the sink.
#pragma once

#include <cstdint>

#include "mirror/commit/checkpoint_writer.h"
#include "mirror/commit/loss_check.h"
#include "mirror/commit/loss_ledger.h"
#include "mirror/commit/restore.h"
#include "mirror/window/window_engine.h"
#include "sink_runtime/context/sink_context.h"

namespace queen::sink {

class StartingPoint {
 public:
  StartingPoint(QueueContext& context, Lease& lease, LossLedger& ledger, CheckpointWriter& checkpoints,
                LossCheck& loss_check)
      : context_(context),
        lease_(lease),
        ledger_(ledger),
        checkpoints_(checkpoints),
        loss_check_(loss_check) {}
  Task<JobResult<void>> resume(const Restored& restored);

  // Stores the time once `engine` has chosen it, and the number of skipped records whenever it grows.
  Task<JobResult<void>> record_start(WindowEngine& engine);
  // Stores the baseline once `engine` knows every partition, unless an earlier run has.
  Task<JobResult<void>> record_baseline(WindowEngine& engine);
  bool baseline_due() const { return baseline_due_; }
  bool is_stored() const { return !baseline_due_ && !early_removals_left_; }
  // Deletes the KV rows in which the broker noted offsets that left the log before the sink first read the
  // queue. They are not needed once the sink has stored each partition's start offset. Each call deletes one
  // page, and a later call retries failures.
  Task<void> delete_early_removals();

 private:
  Task<JobResult<void>> record_skipped(const WindowEngine& engine);
  Task<JobResult<void>> write_baseline(Baseline baseline);

  QueueContext& context_;
  Lease& lease_;
  LossLedger& ledger_;
  CheckpointWriter& checkpoints_;
  LossCheck& loss_check_;
  // True if the sink resumes from the same starting point as before a restart or takeover. It then skips the
  // same records again, so their count must not be added to the stored count.
  bool recounts_skipped_ = false;
  // How many records Kafka log compaction had already processed when the sink began to copy the queue. The
  // sink never reads them, and reports them as skipped.
  std::uint64_t compacted_ = 0;
  bool baseline_due_ = false;
  // True while there may be KV rows left to delete in which the broker noted offsets that were removed before
  // the sink's first read. They are obsolete once the sink has stored each partition's start offset.
  bool early_removals_left_ = false;
};

}  // namespace queen::sink
