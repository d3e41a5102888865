// What `queenctl timer` and `queenctl apply` share.
#pragma once

#include <string>
#include <vector>

#include "cli/framework/invocation.h"
#include "cli/framework/json_view.h"

namespace queen::cli {

// Checks a manifest of the kind Schedule, and returns the operation of /api/v1/timers that sets it.
Result<std::string> schedule_from_manifest(JsonView manifest);
// Returns `field: old -> new` for each setting in which that operation differs from a pending timer.
std::vector<std::string> schedule_differences(JsonView pending, JsonView operation);

}  // namespace queen::cli
