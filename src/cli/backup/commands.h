// `queenctl backup`, `queenctl verify-backup` and `queenctl restore`.
#pragma once

#include "cli/framework/command.h"

namespace queen::cli {

Group backup_commands();

}  // namespace queen::cli
