// Every command of queenctl.
#pragma once

#include <vector>

#include "cli/framework/command.h"

namespace queen::cli {

// In the order of --help and of the reference page.
const std::vector<Group>& command_tree();

}  // namespace queen::cli
