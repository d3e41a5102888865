// queenctl. It has the commands that only call a server, and replaces itself with queenctl-full for all else.
// That program reads Parquet and S3, and loading those libraries takes many times as long as a request.
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <filesystem>
#include <system_error>

#include "cli/command_line.h"
#include "cli/commands/command_tree.h"
#include "cli/commands/groups.h"

// NOLINTNEXTLINE(bugprone-exception-escape): an unexpected exception should abort with a core dump
int main(int argc, char** argv) {
  using namespace queen::cli;
  std::signal(SIGPIPE, SIG_IGN);
  const std::vector<std::string> words(argv + 1, argv + argc);
  if (!asks_for_completions(words))
    if (const auto outcome = run_if_known(client_commands(), words)) return exit_status_of(*outcome);

  std::error_code no_proc;
  const auto full =
      std::filesystem::read_symlink("/proc/self/exe", no_proc).replace_filename("queenctl-full");
  execvp(full.c_str(), argv);
  const std::string reason = std::generic_category().message(errno);
  return exit_status_of(
      {Exit::unusable, fmt::format("cannot run {}, which is part of queenctl: {}", full.string(), reason)});
}
