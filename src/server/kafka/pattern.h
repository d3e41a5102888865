// Compiles the regular expressions that clients send, in bounded time and memory.
#pragma once

#include <re2/re2.h>
#ifdef __clang_analyzer__
// RE2 only declares absl::Mutex, which clang-tidy would take for a misplaced declaration of queen::Mutex.
#include <absl/synchronization/mutex.h>
#endif

#include "kafka/call.h"

namespace queen::kafka {

// Ends on the parsers, and charges the result to the request. The error names `field`.
// Errors: invalid_regular_expression (malformed, or above the limits), or that of a turn.
Task<Reply<std::unique_ptr<RE2>>> compile_pattern(Call& call, std::string_view field,
                                                  const std::string& regex, RE2::Options::Encoding encoding);

}  // namespace queen::kafka
