// Parses a command line by a tree of commands, and runs the command.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cli/framework/command.h"
#include "cli/framework/outcome.h"

namespace queen::cli {

Outcome run_command_line(const std::vector<Group>& tree, std::vector<std::string> words);
// For a part of the whole tree. It prints nothing and returns nullopt if `words` are not a valid call of one
// of its commands, or ask for help.
std::optional<Outcome> run_if_known(const std::vector<Group>& part, std::vector<std::string> words);

// Prints the outcome's message, and returns the exit status.
int exit_status_of(const Outcome& outcome);

}  // namespace queen::cli
