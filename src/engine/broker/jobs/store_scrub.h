// The job that verifies the store's checksums at a limited rate, on the checkpoint thread between
// checkpoints.
#pragma once

#include "base/async/job.h"
#include "broker/replica_context.h"
#include "store/scrub.h"

namespace queen::broker {

struct StoreScrub {
  const ReplicaContext& context;
  std::function<void(Error)> damaged;  // called for a corrupt row; must end the process

  // The first pass begins after a random fraction of the period, so that nodes do not scrub together.
  Task<void> run(Job& job);
};

// Verifies the whole store on this thread and logs a report. Errors: corrupt, unavailable.
Status verify_store(const store::SharedStore& store, store::CheckpointFile& file, Clock& clock, Logger log);

// Poisons the store so that it serves no more reads, reports the corrupt row and ends the process.
[[noreturn]] void abort_on_corruption(const store::SharedStore& store, const Error& damage);

}  // namespace queen::broker
