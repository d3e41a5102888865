// The two ways from one state of a table to the next. Both only add objects; publish.h commits the result.
#pragma once

#include "latest/plan.h"
#include "latest/workspace.h"

namespace queen::latest {

// Carries out a plan whose action is `refresh`. `state` is empty if the table has none that can be used. If
// the columns change, their shape gets the id after `last_shape`. `erasures` were read with `history`.
Task<Outcome<State>> refreshed(Workspace& work, State state, const Plan& plan, const History& history,
                               OpenErasures& erasures, int last_shape);

// Removes the rows of `erasures` from both versions.
Task<Outcome<State>> erased(Workspace& work, State state, const OpenErasures& erasures);

}  // namespace queen::latest
