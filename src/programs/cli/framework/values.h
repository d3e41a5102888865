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

// Accepts `0`, or numbers with the units ms, s, m, h and d, such as `1h30m`, up to 1,000 years.
std::optional<std::int64_t> parse_duration_ms(std::string_view text);

// Accepts RFC 3339, a date, Unix seconds, `beginning`, `now` and `<duration> ago`. Returns µs since the
// epoch. A time without an offset is UTC. Errors: invalid.
Result<std::int64_t> parse_time(std::string_view text, std::int64_t now_us);

// Returns the form in which Invocation holds a value of this type. Errors: invalid, naming the accepted
// forms.
Result<std::string> normalize(Type type, const std::string& text, std::int64_t now_us);

}  // namespace queen::cli
