#include "cli/commands/command_tree.h"

#include "cli/backup/commands.h"
#include "cli/commands/groups.h"
#include "cli/data/commands.h"
#include "cli/lake/commands.h"

namespace queen::cli {

const std::vector<Group>& command_tree() {
  static const std::vector<Group> tree = [] {
    std::vector<Group> groups = client_commands();
    groups.push_back({.name = "", .commands = {doctor_command()}});
    groups.insert(groups.end(), {debug_commands(), lake_commands(), backup_commands(), data_commands()});
    groups.push_back({.name = "", .commands = {completion_command(), docs_command()}});
    return groups;
  }();
  return tree;
}

}  // namespace queen::cli
