// Rebuilds a damaged inventory from its readable parts and the Iceberg table (docs/formats/maintenance.md,
// "Rebuilding").
#pragma once

#include "iceberg/snapshot_builder.h"
#include "sink/maintenance/draft.h"

namespace queen::sink {

// Fails unless the manifests of the windows that are new in `draft` agree with the Iceberg table. A window's
// manifest has no checksum, and a wrong one could make garbage collection delete a live file, or an erasure
// skip one. The table's metadata files can be trusted, because they are named by their hashes.
Task<JobResult<void>> check_new_windows(Draft& draft, const iceberg::Table& table);

// Rebuilds the list of live files in `draft` and sets its operation to `repair`, if a part of the stored list
// or a later window manifest is missing or corrupt, or contradicts the Iceberg table. It then takes the place
// of Draft::open(); otherwise it changes nothing. `table` is as of the draft's commit. It downloads every
// file whose entry is lost. An error changes nothing.
Task<JobResult<void>> rebuild_inventory(Draft& draft, const iceberg::Table& table);

}  // namespace queen::sink
