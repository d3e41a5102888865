// Performs the actions of a WindowEngine that read the log: discovery, reads and fetches.
#pragma once

#include <cstdint>
#include <vector>

#include "mirror/run/pending_tombstones.h"
#include "mirror/run/run_status.h"
#include "mirror/window/window_engine.h"
#include "sink_runtime/context/sink_context.h"

namespace queen::sink {

// Each action reports its result to the engine. After an error it records that and pauses, and the engine
// asks again. It fails only if a retry on this node cannot help.
class LogReader {
 public:
  LogReader(QueueContext& context, Lease& lease, PendingTombstones& tombstones, RunStatus& status)
      : context_(context), lease_(lease), tombstones_(tombstones), status_(status) {}

  Task<JobResult<void>> discover(WindowEngine& engine, ChangedRequest request);
  Task<JobResult<void>> read(WindowEngine& engine, ReadRequest request);
  Task<JobResult<void>> fetch_gaps(WindowEngine& engine, std::vector<FetchRequest> requests);

  // Returns the safe time of the last discovery, even if the queue did not exist; 0 before the first.
  std::int64_t last_safe_time() const { return last_safe_time_; }

 private:
  Task<AsyncSemaphore::Permit> acquire_read_permit();
  Task<JobResult<void>> after_failed_read(CallError error);

  QueueContext& context_;
  Lease& lease_;
  PendingTombstones& tombstones_;
  RunStatus& status_;
  std::int64_t last_safe_time_ = 0;
};

}  // namespace queen::sink
