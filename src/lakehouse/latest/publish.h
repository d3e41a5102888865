// Uploads what describes the next state of a table: the Iceberg metadata, and the state itself.
//
// The metadata has one snapshot, which lists every file as added. So no reader has to follow a schema's
// evolution, and a replaced file is needed only by the queries that were running.
#pragma once

#include "latest/plan.h"
#include "latest/workspace.h"

namespace queen::latest {

// Returns the table with `next`, whose pointer has yet to be committed. Without `next` it is off.
Task<Outcome<Table>> upload_state(Workspace& work, const Table& present, std::optional<State> next);

// Returns whether the metadata names another bucket or directory than the sink has now.
bool has_moved(const Workspace& work, const Pointer& pointer);

}  // namespace queen::latest
