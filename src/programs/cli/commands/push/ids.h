// The transaction ids of a stream of lines, and how a push that stopped is continued.
//
// A line's id ends in its number, so that a second run stores only what the first did not. That is safe only
// if the second run has the same input. With the rest of the input, its lines 1, 2, ... would be taken for
// duplicates, and lost. Two rules prevent that:
//
// - The ids also depend on the first line, so an input that begins differently has other ids.
// - The rest may begin with an equal line. So the --transaction-id that a failed run advises also says how
//   many lines that run has seen, and a shorter input is refused.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace queen::cli {

// A value of --transaction-id: `PREFIX` or `PREFIX:5-lines`.
struct StreamId {
  std::string prefix;
  std::uint64_t lines_min = 0;

  static StreamId parse(std::string_view text);
  std::string str() const;
};

// Returns a prefix for a run without --transaction-id.
std::string random_prefix();

// Returns what precedes `-<line>` in the ids of an input that begins with `first_line`.
std::string stem_of_ids(std::string_view prefix, std::string_view first_line);

}  // namespace queen::cli
