// Durations and timestamps are signed 64-bit counts of microseconds. These are the larger units.
#pragma once

#include <cstdint>

namespace queen {

inline constexpr std::int64_t kMsUs = 1'000;
inline constexpr std::int64_t kSecondUs = 1'000 * kMsUs;
inline constexpr std::int64_t kMinuteUs = 60 * kSecondUs;
inline constexpr std::int64_t kHourUs = 60 * kMinuteUs;
inline constexpr std::int64_t kDayUs = 24 * kHourUs;

}  // namespace queen
