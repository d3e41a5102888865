// What `queenctl lake latest` shares with `queenctl apply`.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"
#include "cli/framework/command.h"

namespace queen::cli {

Command lake_latest_command();

// Returns the field `key` of the route, for a key's name or its JSON pointers. Errors: invalid.
Result<std::string> latest_key_json(const std::vector<std::string>& parts);

}  // namespace queen::cli
