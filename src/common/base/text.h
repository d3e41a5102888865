// Text encodings: ISO 8601 timestamps, hex, base64, percent-encoding and JSON strings.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace queen {

// Formats microseconds since the epoch as `2031-04-05T06:07:08.000123Z`. Supports years 0000 to 9999.
std::string iso_micros(std::int64_t us);
void append_iso_micros(std::string& out, std::int64_t us);
// Formats as `2026-10-02T09:14:03.5129+00:00`, omitting trailing fractional zeros. Used in KV responses.
std::string iso_trimmed_offset(std::int64_t us);
// Accepts only `YYYY-MM-DDTHH:MM:SS[.f{1,6}]Z` with a valid date.
std::optional<std::int64_t> parse_iso_micros_strict(std::string_view text);
// Also accepts up to nine fractional digits (truncated to six), a numeric or missing UTC offset, a space
// instead of `T`, or a date without a time.
std::optional<std::int64_t> parse_iso_micros(std::string_view text);

constexpr bool is_digit(char c) {
  return c >= '0' && c <= '9';
}
// 0..15, or -1 if `c` is not a hexadecimal digit.
constexpr int hex_value(char c) {
  if (is_digit(c)) return c - '0';
  if (c >= 'a' && c <= 'f') return c - 'a' + 10;
  if (c >= 'A' && c <= 'F') return c - 'A' + 10;
  return -1;
}
std::string hex_lower(std::string_view bytes);
std::optional<std::string> hex_decode(std::string_view text);
std::string base64(std::string_view bytes);
void append_base64(std::string& out, std::string_view bytes);
// Accepts only canonical, padded base64 (RFC 4648, section 4).
std::optional<std::string> base64_decode(std::string_view text);

// Encodes every byte outside `A-Z a-z 0-9 . _ -` as upper-case %XX.
std::string percent_encode_name(std::string_view name);
// Whether `+` decodes to a space, as in query strings. Malformed `%` escapes are left unchanged.
enum class PlusIs : bool { plus, space };
std::string percent_decode(std::string_view text, PlusIs plus);

// Appends `text` as a quoted JSON string. Escapes only quotes, backslashes and control characters, using \b
// \f \n \r \t where possible and lower-case \u00xx otherwise.
void append_json_string(std::string& out, std::string_view text);
std::string json_string(std::string_view text);

// RFC 3629: no overlong forms, no surrogates, at most U+10FFFF.
bool is_utf8(std::string_view bytes);
// Replaces invalid sequences with U+FFFD.
std::string to_valid_utf8(std::string_view bytes);

// Replaces the user information and the query of each URL in `text` with `<masked>`, because either may be a
// credential. A URL ends at white space or a double quote.
std::string redact_urls(std::string_view text);

std::string trim(std::string_view text);  // strips spaces, tabs, CR and LF from both ends
std::string lower_ascii(std::string_view text);

std::string human_duration(double seconds);  // `250ms`, `3m 20s`

}  // namespace queen
