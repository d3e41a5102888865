// Parsing of timestamps in requests.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "base/text.h"
#include "base/time_units.h"

namespace queen::api {

// Parses an ISO 8601 timestamp. Returns microseconds since the epoch, rounded down to a whole millisecond.
inline std::optional<std::int64_t> parse_instant_ms(std::string_view text) {
  const auto instant = parse_iso_micros(trim(text));
  if (!instant) return std::nullopt;
  return *instant - (*instant % kMsUs + kMsUs) % kMsUs;
}

}  // namespace queen::api
