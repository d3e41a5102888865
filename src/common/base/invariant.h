// Assertions that stay enabled in production. Do not use them to validate input from clients, peers, files or
// buckets; return an Error instead.
#pragma once

#include <fmt/format.h>

#include <string>
#include <string_view>

namespace queen {

// Logs `text` on target `panic` with a backtrace and aborts the process (exit status 134).
[[noreturn]] void invariant_failed(const char* condition, const char* file, int line, std::string_view text);

}  // namespace queen

// Usage: INVARIANT(cond, "format", args...). `cond` must have no side effects.
#define INVARIANT(cond, ...)                                                            \
  do {                                                                                  \
    if (!(cond)) [[unlikely]]                                                           \
      ::queen::invariant_failed(#cond, __FILE__, __LINE__, ::fmt::format(__VA_ARGS__)); \
  } while (false)
