// The transaction ids of a stream of lines.
//
// A line's id ends in its number, so that a second run stores only what the first did not. That is safe only
// if both runs have the same input: lines 1, 2, ... of any other, such as the rest of the first, would be
// taken for duplicates, and lost. No part of an input tells the two cases apart, because lines may be equal.
//
// So the ids depend on a digest of the whole input, which is read before anything is sent. The exception is a
// pipe without --transaction-id, which may never end. Its prefix is random and is never shown, so no other
// run has its ids.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace queen::cli {

// Returns a prefix for a run without --transaction-id.
std::string random_prefix();

// Returns the digest of the lines so far, given that of the earlier ones, which starts at 0.
std::uint64_t digest_with_line(std::uint64_t digest, std::string_view text, std::uint64_t line);

// Returns what precedes `-<line>` in the ids of an input. Its length does not depend on `digest`.
std::string stem_of_ids(std::string_view prefix, std::uint64_t digest);

}  // namespace queen::cli
