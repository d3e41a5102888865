#include "lake/typed/conversion.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <limits>

#include "base/strings.h"
#include "base/text.h"
#include "base/time_units.h"
#include "lake/typed/decimal.h"

namespace queen::lake {
namespace {

// The years 1 to 9999, outside which Python's readers fail.
constexpr std::int64_t kFirstUs = -719'162 * kDayUs, kEndUs = 2'932'897 * kDayUs;
constexpr std::size_t kDateBytes = sizeof "2026-11-07" - 1, kSecondsEnd = sizeof "2026-11-07T09:04:50" - 1;

std::optional<BytesView> text_of(const JsonValue& value, std::size_t bytes_max, StringArena& arena) {
  constexpr std::size_t kEscapeBytesMax = 6;
  if (value.kind != JsonKind::string || value.unquoted().size() / kEscapeBytesMax > bytes_max)
    return std::nullopt;
  const auto text = value.escaped ? view_of(value, arena) : value.unquoted();
  return text && text->size() <= bytes_max ? text : std::nullopt;
}

// Amounts and ids are often sent as strings, to keep them out of floating point.
std::optional<BytesView> number_of(const JsonValue& value) {
  if (value.kind == JsonKind::number) return value.text;
  if (value.kind != JsonKind::string) return std::nullopt;
  JsonValue inner;
  const bool whole =
      JsonScanner(value.unquoted()).value(inner) && inner.text.size() == value.unquoted().size();
  if (!whole || inner.kind != JsonKind::number) return std::nullopt;
  return inner.text;
}

Cell to_boolean(const JsonValue& value) {
  const BytesView text = value.kind == JsonKind::string ? value.unquoted() : value.text;
  return text == "true" || text == "false" ? Cell(text == "true") : Cell();
}

template <class Integer>
Cell to_integer(const JsonValue& value) {
  using Limits = std::numeric_limits<Integer>;
  if (value.kind == JsonKind::number)
    if (const auto literal = to_number<Integer>(value.text)) return *literal;

  const auto text = number_of(value);
  const auto number = text ? unscaled_of(*text, Limits::digits10 + 1, 0) : std::nullopt;
  if (!number || *number < Limits::min() || *number > Limits::max()) return {};
  return static_cast<Integer>(*number);
}

template <class Floating>
Cell to_floating(const JsonValue& value) {
  const auto text = number_of(value);
  if (!text) return {};
  Floating number = 0;
  const auto parsed = std::from_chars(text->data(), text->data() + text->size(), number);
  return parsed.ec == std::errc{} && std::isfinite(number) ? Cell(number) : Cell();
}

Cell to_text(const JsonValue& value, std::size_t bytes_max, StringArena& arena) {
  if (value.kind == JsonKind::number || value.kind == JsonKind::boolean)
    return value.text.size() <= bytes_max ? Cell(value.text) : Cell();
  const auto text = text_of(value, bytes_max, arena);
  return text ? Cell(*text) : Cell();
}

Cell to_binary(const JsonValue& value, StringArena& arena) {
  const auto text = text_of(value, SIZE_MAX, arena);
  auto bytes = text ? base64_decode(*text) : std::nullopt;
  return bytes ? Cell(BytesView(arena.emplace_front(*std::move(bytes)))) : Cell();
}

// Rounds down to microseconds.
std::optional<Int128> epoch_micros(BytesView number, EpochUnit unit) {
  constexpr int kDigitsMax = 24;
  constexpr Int128 kMicrosecondPs = 1'000'000;
  const int scale = unit == EpochUnit::s ? 12 : unit == EpochUnit::ms ? 9 : unit == EpochUnit::us ? 6 : 3;
  const auto value =
      unscaled_of(number, kDigitsMax, unit == EpochUnit::d ? 0 : scale);  // days or picoseconds
  if (!value) return std::nullopt;
  if (unit == EpochUnit::d) return *value * kDayUs;
  return *value / kMicrosecondPs - (*value % kMicrosecondPs < 0 ? 1 : 0);
}

// Parses a date, a time without an offset or one with an offset, whichever `type` holds. A time without an
// offset is not an instant, although parse_iso_micros() takes it for UTC.
std::optional<Int128> text_micros(BytesView text, ColumnType type) {
  const std::size_t offset = text.find_first_of("Zz+-", kSecondsEnd);
  const bool has_time = text.size() > kDateBytes, has_offset = offset != BytesView::npos;
  if (has_time != (type != ColumnType::date) || has_offset != (type == ColumnType::timestamp))
    return std::nullopt;

  // PostgreSQL leaves out the minutes of an offset, as ISO 8601 allows.
  if (has_offset && text.size() - offset == sizeof "+00" - 1) return parse_iso_micros(Bytes(text) + ":00");
  return parse_iso_micros(text);
}

Cell to_time(const JsonValue& value, const Column& column, StringArena& arena, TreeRules rules) {
  std::optional<Int128> us;
  if (const auto number = column.unit != EpochUnit::none ? number_of(value) : std::nullopt) {
    us = epoch_micros(*number, column.unit);
  } else if (const auto text = text_of(value, kStringValueBytesMax, arena)) {
    // An automatic `timestamp` holds a day as its start in UTC.
    const bool takes_days = column.has_type_from(TypeSource::values) ||
                            (column.has_type_from(TypeSource::schema) &&
                             column.type == ColumnType::timestamp && rules != TreeRules::v1);
    const bool is_day = text->size() == kDateBytes && takes_days;
    us = text_micros(*text, is_day ? ColumnType::date : column.type);
  }

  if (!us || *us < kFirstUs || *us >= kEndUs) return {};
  if (column.type == ColumnType::date) return static_cast<std::int32_t>(*us / kDayUs);
  return static_cast<std::int64_t>(*us);
}

Cell to_decimal(const JsonValue& value, const Column& column, StringArena& arena) {
  const auto number = number_of(value);
  const auto unscaled = number ? unscaled_of(*number, column.precision, column.scale) : std::nullopt;
  if (!unscaled) return {};
  if (column.precision <= kInt32DigitsMax) return static_cast<std::int32_t>(*unscaled);
  if (column.precision <= kInt64DigitsMax) return static_cast<std::int64_t>(*unscaled);
  return BytesView(arena.emplace_front(to_big_endian(*unscaled, decimal_bytes(column.precision))));
}

// Returns the digits of a number before its exponent, without leading and trailing zeros.
std::string significant_digits(BytesView number) {
  std::string digits;
  for (const char c : number.substr(0, number.find_first_of("eE")))
    if (is_digit(c) && (c != '0' || !digits.empty())) digits += c;
  digits.erase(digits.find_last_not_of('0') + 1);
  return digits;
}

// Returns whether the nearest float or double gives the number back when it is printed with as many digits.
template <class Floating>
bool holds_digits(BytesView number) {
  constexpr std::size_t kDigitsMax = 40;
  if (number.size() <= std::numeric_limits<Floating>::digits10 &&
      number.find_first_of("eE") == BytesView::npos)
    return true;

  Floating value = 0;
  const auto parsed = std::from_chars(number.data(), number.data() + number.size(), value);
  const std::string digits = significant_digits(number);
  if (digits.empty()) return true;
  if (parsed.ec != std::errc{} || digits.size() > kDigitsMax) return false;

  char printed[2 * kDigitsMax];
  const int precision = static_cast<int>(digits.size()) - 1;
  const char* end =
      std::to_chars(printed, std::end(printed), value, std::chars_format::scientific, precision).ptr;
  return significant_digits({printed, end}) == digits;
}

ValueKind kind_of_number(BytesView number) {
  using enum ValueKind;
  constexpr std::size_t kExactDigits = std::numeric_limits<double>::digits10;
  constexpr Int128 kExactMax = Int128{1} << std::numeric_limits<double>::digits;
  const bool has_point = number.find('.') != BytesView::npos;
  const bool has_exponent = std::ranges::any_of(number, [](char c) { return c == 'e' || c == 'E'; });
  const bool plain = !has_point && !has_exponent;

  // Nearly all numbers are short, and a double holds any 15 digits.
  if (number.size() <= kExactDigits && plain) return small_integer;
  if (number.size() <= kExactDigits && !has_exponent && number.back() != '0') return real;

  const auto integer = unscaled_of(number, kDecimalDigitsMax, 0);
  if (integer && *integer >= -kExactMax && *integer <= kExactMax) return plain ? small_integer : whole;
  if (!plain) return holds_digits<double>(number) ? real : wide_number;
  if (!integer) return wide_number;
  return *integer >= INT64_MIN && *integer <= INT64_MAX ? long_integer : big_integer;
}

// The only form that the first rules take for an instant.
bool is_rfc3339_in_microseconds(BytesView text) {
  constexpr std::size_t kOffsetBytes = sizeof "+00:00" - 1, kFractionBytesMax = sizeof ".000000" - 1;
  if (text.size() <= kSecondsEnd || text[kDateBytes] != 'T') return false;

  const bool has_offset = text.size() >= kSecondsEnd + kOffsetBytes && text[text.size() - 3] == ':';
  if (!has_offset && text.back() != 'Z') return false;
  return text.size() - kSecondsEnd - (has_offset ? kOffsetBytes : 1) <= kFractionBytesMax;
}

ValueKind kind_of_string(BytesView text, TreeRules rules) {
  const bool begins_like_date = text.size() >= kDateBytes && text[4] == '-' && text[7] == '-';
  if (!begins_like_date || (rules == TreeRules::v1 && !is_rfc3339_in_microseconds(text)))
    return ValueKind::text;

  const bool is_day = text.size() == kDateBytes;
  const auto us = text_micros(text, is_day ? ColumnType::date : ColumnType::timestamp);
  if (!us || *us < kFirstUs || *us >= kEndUs) return ValueKind::text;
  return is_day ? ValueKind::day : ValueKind::instant;
}

// Returns whether a time has a digit other than 0 after its microseconds.
bool has_nanoseconds(BytesView text) {
  constexpr std::size_t kMicrosEnd = kSecondsEnd + sizeof ".000000" - 1;
  if (text.size() <= kMicrosEnd || text[kSecondsEnd] != '.') return false;
  const BytesView fraction = text.substr(0, text.find_first_not_of("0123456789", kSecondsEnd + 1));
  return fraction.find_first_not_of('0', kMicrosEnd) != BytesView::npos;
}

// Returns whether converting `value` to the type of an automatic column would change it.
bool would_change(const JsonValue& value, const Column& column, TreeRules rules) {
  using enum ColumnType;
  if (column.type == string || column.type == json || column.has_type_from(TypeSource::declaration))
    return false;
  if (column.has_type_from(TypeSource::values)) return !kinds_held_by(column).has(kind_of(value, rules));

  // The JSON of a value with a schema has some numbers as strings, so any form counts that is exact.
  if (column.type == timestamp || column.type == timestamp_ntz)
    return value.kind == JsonKind::string &&
           (value.escaped || (rules == TreeRules::v1 && has_nanoseconds(value.unquoted())));
  if (column.type != float32 && column.type != float64) return false;
  const auto number = number_of(value);
  return !number || !(column.type == float32 ? holds_digits<float>(*number) : holds_digits<double>(*number));
}

}  // namespace

ValueKind kind_of(const JsonValue& value, TreeRules rules) {
  if (value.kind == JsonKind::number) return kind_of_number(value.text);
  if (value.kind == JsonKind::string) return kind_of_string(value.unquoted(), rules);
  if (value.kind == JsonKind::boolean) return ValueKind::boolean;
  return value.kind == JsonKind::object ? ValueKind::object : ValueKind::array;
}

ValueKinds kinds_held_by(const Column& column) {
  using enum ValueKind;
  constexpr ValueKinds kScalars = ValueKinds::of(
      {boolean, small_integer, long_integer, big_integer, whole, real, wide_number, instant, day, text});
  switch (column.type) {
    case ColumnType::boolean:
      return ValueKinds::of({boolean});
    case ColumnType::int64:
      return ValueKinds::of({small_integer, long_integer, whole});
    case ColumnType::float64:
      return ValueKinds::of({small_integer, whole, real});
    case ColumnType::decimal:
      return ValueKinds::of({small_integer, long_integer, big_integer, whole});
    case ColumnType::timestamp:
      return ValueKinds::of({instant, day});
    case ColumnType::date:
      return ValueKinds::of({day});
    case ColumnType::string:
      return kScalars;
    case ColumnType::json:
      return kScalars | ValueKinds::of({object, array});
    case ColumnType::structure:
    case ColumnType::map:
      return ValueKinds::of({object});
    case ColumnType::list:
      return ValueKinds::of({array});
    default:
      return {};  // no column of the other types is inferred
  }
}

std::optional<ColumnType> number_type(ValueKinds kinds) {
  if (kinds.within(ValueKinds::of({ValueKind::small_integer, ValueKind::long_integer})))
    return ColumnType::int64;
  for (const ColumnType type : {ColumnType::float64, ColumnType::int64, ColumnType::decimal})
    if (kinds.within(kinds_held_by({.name = "", .pointer = "", .type = type}))) return type;
  return std::nullopt;
}

Cell to_non_finite(BytesView text, ColumnType type) {
  if (type != ColumnType::float32 && type != ColumnType::float64) return {};
  if (text != "Infinity" && text != "-Infinity" && text != "NaN") return {};

  using Limits = std::numeric_limits<float>;
  const float value =
      text == "NaN" ? Limits::quiet_NaN() : (text.front() == '-' ? -1.0F : 1.0F) * Limits::infinity();
  return type == ColumnType::float32 ? Cell(value) : Cell(double{value});
}

[[gnu::flatten]] Cell convert(const JsonValue& value, const Column& column, StringArena& arena,
                              TreeRules rules) {
  if (value.kind == JsonKind::string && rules != TreeRules::v1 && !column.has_type_from(TypeSource::values))
    if (const Cell cell = to_non_finite(value.unquoted(), column.type); !is_null(cell)) return cell;
  if (column.inferred && would_change(value, column, rules)) return {};

  switch (column.type) {
    case ColumnType::boolean:
      return to_boolean(value);
    case ColumnType::int32:
      return to_integer<std::int32_t>(value);
    case ColumnType::int64:
      return to_integer<std::int64_t>(value);
    case ColumnType::float32:
      return to_floating<float>(value);
    case ColumnType::float64:
      return to_floating<double>(value);
    case ColumnType::decimal:
      return to_decimal(value, column, arena);
    case ColumnType::string:
      return to_text(value, column.inferred ? SIZE_MAX : kStringValueBytesMax, arena);
    case ColumnType::binary:
      return to_binary(value, arena);
    case ColumnType::date:
    case ColumnType::timestamp:
    case ColumnType::timestamp_ntz:
      return to_time(value, column, arena, rules);
    default:
      return value.text;
  }
}

}  // namespace queen::lake
