// Deletes the objects of a latest table that nothing refers to any more.
//
// A deletion cannot be fenced, so it must be right even if this node has lost the lease. It deletes an object
// only if the state of a mark does not refer to it, and the stamp in its name is not above that mark's:
//
//   - Readers that began before the mark have had a grace period. Later ones see that state or a successor.
//   - A state refers only to what its predecessor refers to, and to objects with its own stamp, which is
//   higher.
//
// That also covers what a refresh has uploaded and never committed, because the next commit has a higher
// stamp.
#pragma once

#include "latest/workspace.h"

namespace queen::latest {

// Returns the highest stamp among the objects that it has seen, or 0.
Task<Outcome<std::uint64_t>> sweep(Workspace& work, const Mark& mark);

Task<Outcome<State>> download_state(Workspace& work, std::string name);

}  // namespace queen::latest
