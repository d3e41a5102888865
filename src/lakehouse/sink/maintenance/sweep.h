// Deletes the objects of a queue that were unreferenced at a mark (docs/formats/maintenance.md, "Sweep").
#pragma once

#include "sink/maintenance/draft.h"
#include "sink/table/table_store.h"

namespace queen::sink {

// The caller has waited for the grace period. `pointer` is current, and `uuid` is that of its table. Returns
// the window up to which all that was removed is now deleted, and counts the objects in `deleted`. It can be
// repeated after an error, unless that is `damaged`: then it needs a new mark. Used on the sink's executor.
struct SweepRequest {
  MaintenanceState mark;
  Committed pointer;
  std::string uuid;
};
Task<TableResult<std::uint64_t>> sweep(QueueContext& context, Lease& lease, SweepRequest request,
                                       std::uint64_t& deleted);

}  // namespace queen::sink
