// Every command of queenctl.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "cli/framework/command.h"
#include "cli/framework/outcome.h"

namespace queen::cli {

// In the order of --help and of the reference page.
const std::vector<Group>& command_tree();

// Shell completion. The scripts pass the command line to `queenctl __complete`, so they never go out of date.
inline constexpr std::string_view kCompleteWord = "__complete";
inline bool asks_for_completions(const std::vector<std::string>& words) {
  return !words.empty() && words[0] == kCompleteWord;
}

// `words` follow `queenctl`; the last is the one being typed. Prints `candidate<tab>description` lines. If
// there are none, the scripts complete a path.
Outcome print_completions(std::vector<std::string> words);

}  // namespace queen::cli
