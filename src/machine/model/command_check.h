// Checks a command that was not built by this node.
#pragma once

#include "base/result.h"
#include "machine/model/commands.h"

namespace queen::machine::detail {

// Checks what the planner, apply and the log take for granted: sizes that must agree, indexes, and numbers
// that they calculate with. Names are not checked, because the planner rolls back a command with an empty or
// oversized one. Errors: invalid.
Status check_command(const Command& command);

}  // namespace queen::machine::detail
