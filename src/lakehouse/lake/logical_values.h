// The text of dates, times and decimals that a format with a schema stores as numbers or bytes. Thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "lake/columns.h"

namespace queen::lake {

// The years 1 to 9999, in seconds since the epoch.
inline constexpr std::int64_t kSecondsMin = -62'135'596'800, kSecondsMax = 253'402'300'799;

enum class TimeForm : std::uint8_t { instant, local, date, time };
// Returns the type of a column for this form. A time of day is text, because Spark cannot read a table with
// Iceberg's `time`.
ColumnType column_type_of(TimeForm form);

// What a number counts: days for a date, and otherwise units of 10^-`digits` seconds, with 3, 6 or 9 digits.
struct TimeCount {
  TimeForm form = TimeForm::instant;
  int digits = 0;
};
// Returns what the numbers of a logical type of Kafka Connect or Debezium count, if it is such a type.
std::optional<TimeCount> connect_time_count(std::string_view name);
// Two further logical types of Debezium: RFC 3339 text, and a struct with `scale` and unscaled `value`.
inline constexpr std::string_view kZonedTimestamp = "io.debezium.time.ZonedTimestamp";
inline constexpr std::string_view kVariableScaleDecimal = "io.debezium.data.VariableScaleDecimal";

struct Moment {
  TimeForm form = TimeForm::instant;
  std::int64_t seconds = 0, nanos = 0;  // `seconds` is from kSecondsMin to kSecondsMax
  int digits = 0;                       // how many of the nine digits of `nanos` are written
};
// Returns nullopt if `count` is outside the years 1 to 9999 or, for a time, outside the day.
std::optional<Moment> moment_of(TimeCount unit, std::int64_t count);
// Appends ISO 8601 text, without quotes.
void append_moment(std::string& out, const Moment& moment);

// Returns the digits of a big-endian two's complement number, such as `12.50` for 1250 with a scale of 2.
// Returns nullopt for more than 512 bytes, or a scale beyond 1,000 either way.
std::optional<std::string> decimal_text(BytesView unscaled, std::int64_t scale);

}  // namespace queen::lake
