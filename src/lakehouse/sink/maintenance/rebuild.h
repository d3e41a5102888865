// Rebuilds a damaged inventory from its readable parts and the Iceberg table (docs/formats/maintenance.md,
// "Rebuilding").
#pragma once

#include "iceberg/snapshot_builder.h"
#include "sink/maintenance/draft.h"

namespace queen::sink {

// Fails unless the window manifests that Draft::open() added agree with `table`. A manifest has no checksum,
// and a wrong one could make the sweep delete a live file, or an erasure skip one. The files of the table can
// be trusted, because they are named by their hashes.
Task<JobResult<void>> check_new_windows(Draft& draft, const iceberg::Table& table);

// Takes the place of Draft::open(), and sets the operation `repair`, if a part of the inventory or a later
// manifest is missing or corrupt, or if they contradict `table`. Otherwise it changes nothing.
// `table` is that of the draft's pointer. It downloads every file whose entry is lost. An error changes
// nothing.
Task<JobResult<void>> rebuild_inventory(Draft& draft, const iceberg::Table& table);

}  // namespace queen::sink
