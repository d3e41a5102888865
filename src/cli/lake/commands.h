// `queenctl lake`.
#pragma once

#include "cli/framework/command.h"

namespace queen::cli {

Group lake_commands();

}  // namespace queen::cli
