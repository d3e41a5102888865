#include "lake/typed/conversion.h"

#include <charconv>
#include <cmath>
#include <limits>

#include "base/text.h"
#include "base/time_units.h"
#include "lake/typed/decimal.h"

namespace queen::lake {
namespace {

std::optional<BytesView> text_of(const JsonValue& value, Bytes& storage) {
  constexpr std::size_t kEscapeBytesMax = 6;
  if (value.kind != JsonKind::string) return std::nullopt;
  BytesView text = value.unquoted();
  if (value.escaped) {
    if (text.size() > kEscapeBytesMax * kStringValueBytesMax || !is_json(value.text)) return std::nullopt;
    auto unescaped = string_of(value);
    if (!unescaped) return std::nullopt;
    storage = *std::move(unescaped);
    text = storage;
  }
  if (text.size() > kStringValueBytesMax) return std::nullopt;
  return text;
}

Cell to_long(const JsonValue& value) {
  using Limits = std::numeric_limits<std::int64_t>;
  if (value.kind != JsonKind::number) return {};
  const auto number = unscaled_of(value.text, Limits::digits10 + 1, 0);
  if (!number || *number < Limits::min() || *number > Limits::max()) return {};
  return static_cast<std::int64_t>(*number);
}

Cell to_double(const JsonValue& value) {
  if (value.kind != JsonKind::number) return {};
  double number = 0;
  const auto parsed = std::from_chars(value.text.data(), value.text.data() + value.text.size(), number);
  return parsed.ec == std::errc{} && std::isfinite(number) ? Cell(number) : Cell();
}

Cell to_text(const JsonValue& value, Bytes& storage) {
  const auto text = text_of(value, storage);
  return text ? Cell(*text) : Cell();
}

Cell to_timestamp(const JsonValue& value, Bytes& storage) {
  constexpr std::size_t kSecondsEnd = sizeof "2026-11-07T09:04:50" - 1;
  // The years 1 to 9999, outside which Python's readers fail.
  constexpr std::int64_t kFirstUs = -719'162 * kDayUs, kEndUs = 2'932'897 * kDayUs;
  const auto text = text_of(value, storage);
  // A time without an offset is not an instant, although parse_iso_micros() takes it for UTC.
  if (!text || text->find_first_of("Zz+-", kSecondsEnd) == BytesView::npos) return {};
  const auto us = parse_iso_micros(*text);
  return us && *us >= kFirstUs && *us < kEndUs ? Cell(*us) : Cell();
}

// Amounts are often sent as strings, to keep them out of floating point.
std::optional<BytesView> number_of(const JsonValue& value) {
  if (value.kind == JsonKind::number) return value.text;
  if (value.kind != JsonKind::string) return std::nullopt;
  JsonValue inner;
  const bool whole =
      JsonScanner(value.unquoted()).value(inner) && inner.text.size() == value.unquoted().size();
  if (!whole || inner.kind != JsonKind::number) return std::nullopt;
  return inner.text;
}

Cell to_decimal(const JsonValue& value, const Column& column, Bytes& storage) {
  const auto number = number_of(value);
  const auto unscaled = number ? unscaled_of(*number, column.precision, column.scale) : std::nullopt;
  if (!unscaled) return {};
  if (column.precision <= kInt32DigitsMax) return static_cast<std::int32_t>(*unscaled);
  if (column.precision <= kInt64DigitsMax) return static_cast<std::int64_t>(*unscaled);
  storage = to_big_endian(*unscaled, decimal_bytes(column.precision));
  return BytesView(storage);
}

}  // namespace

[[gnu::flatten]] Cell convert(const JsonValue& value, const Column& column, Bytes& storage) {
  switch (column.type) {
    case ColumnType::boolean:
      return value.kind == JsonKind::boolean ? Cell(value.is_true()) : Cell();
    case ColumnType::int64:
      return to_long(value);
    case ColumnType::float64:
      return to_double(value);
    case ColumnType::string:
      return to_text(value, storage);
    case ColumnType::timestamp:
      return to_timestamp(value, storage);
    case ColumnType::decimal:
      break;
  }
  return to_decimal(value, column, storage);
}

}  // namespace queen::lake
