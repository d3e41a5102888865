// What `queue configure` shares with `apply`.
#pragma once

#include "cli/framework/invocation.h"
#include "cli/framework/json_view.h"

namespace queen::cli {

// Says what giving `options` to the queue would remove from it, and confirms that unless --dry-run was given.
// `options` has the names and units of the API.
Outcome confirm_retention(Invocation& in, const std::string& queue, JsonView options);

}  // namespace queen::cli
