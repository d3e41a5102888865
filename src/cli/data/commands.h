// `queenctl data verify` and `data dump`.
#pragma once

#include "cli/framework/command.h"

namespace queen::cli {

Group data_commands();

}  // namespace queen::cli
