// Chooses the typed columns of the next window.
#pragma once

#include <tl/expected.hpp>

#include "lake/columns.h"
#include "sink/runtime/sink_context.h"

namespace queen::sink {

// Returns the columns of the queue's columns document if it is valid and only appends to `current`. Otherwise
// returns `current`, and says why in the queue's status. Retries transient errors.
Task<tl::expected<lake::Columns, RunStop>> choose_columns(QueueContext& context, Lease& lease,
                                                          lake::Columns current);

}  // namespace queen::sink
