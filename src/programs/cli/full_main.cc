// queenctl-full, which has every command. See main.cc.
#include <csignal>

#include "cli/command_line.h"
#include "cli/commands/command_tree.h"
#include "disk/mapped_reads.h"

// NOLINTNEXTLINE(bugprone-exception-escape): an unexpected exception should abort with a core dump
int main(int argc, char** argv) {
  using namespace queen::cli;
  queen::disk::install_bus_error_handler();
  std::signal(SIGPIPE, SIG_IGN);

  const std::vector<std::string> words(argv + 1, argv + argc);
  return exit_status_of(asks_for_completions(words) ? print_completions({words.begin() + 1, words.end()})
                                                    : run_command_line(command_tree(), words));
}
