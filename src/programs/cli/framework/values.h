// Parses the values of options.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "cli/framework/command.h"

namespace queen::cli {

// Accepts only decimal digits.
std::optional<std::int64_t> parse_count(std::string_view text);

// Accepts `0`, or numbers with the units ms, s, m or min, h and d, such as `1h30m`, up to 1,000 years.
std::optional<std::int64_t> parse_duration_ms(std::string_view text);

// Accepts RFC 3339 or a date, and returns µs since the epoch. Without an offset, the user may mean the local
// zone or UTC, so that is accepted only where they are the same. Errors: invalid.
Result<std::int64_t> parse_timestamp(std::string_view text);

// Also accepts Unix seconds, `beginning`, `now` and `<duration> ago`. Errors: invalid.
Result<std::int64_t> parse_time(std::string_view text, std::int64_t now_us);

// Returns the form in which Invocation holds a value of this option. Errors: invalid, naming the accepted
// forms or the range.
Result<std::string> normalize(const Option& option, const std::string& text, std::int64_t now_us);

// Returns a number that is in the unit in which `type` is read as a user would write it, such as `7d`.
std::string amount_text(Type type, std::int64_t amount);

// Returns the option's help, followed by its range if that is narrower than its type's.
std::string help_of(const Option& option);

}  // namespace queen::cli
