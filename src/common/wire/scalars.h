// The types that are one JSON value without described parts.
#pragma once

#include <concepts>
#include <string>

#include "json/reader.h"
#include "json/writer.h"
#include "wire/rule.h"

namespace queen::wire {

template <class T>
struct Scalar {};

// A type of your own needs kSchema, write() if it is written, and kExpected and read() if it is read. See
// Instant.
template <class T>
  requires requires { T::kSchema; }
struct Scalar<T> {
  static constexpr std::string_view kSchema = T::kSchema;
  static constexpr JsonKind kKind = JsonKind::null;
  static constexpr std::string_view expected() { return T::kExpected; }
  static Fault read(const JsonValue& json, const Rule&, T& out) {
    return out.read(json) ? Fault::none : Fault::invalid;
  }
  static void write(JsonWriter& out, const T& value) { value.write(out); }
};

// Microseconds since the epoch, as `2031-04-05T06:07:08.000123Z`.
struct Instant {
  static constexpr std::string_view kSchema = R"("type":"string","format":"date-time")";
  static constexpr std::string_view kExpected = "an ISO-8601 instant";
  Instant(std::int64_t value = 0) : us(value) {}  // NOLINT: implicit by design
  bool read(const JsonValue& json);
  void write(JsonWriter& out) const { out.instant(us); }
  std::int64_t us;
};
// Rounded down to a whole millisecond. Surrounding spaces are ignored.
struct InstantMs : Instant {
  using Instant::Instant;
  static std::optional<std::int64_t> parse(std::string_view text);
  bool read(const JsonValue& json);
  void write(JsonWriter& out) const { out.instant_ms(us); }
};
// Written without the fraction of its second.
struct InstantSeconds : Instant {
  using Instant::Instant;
  void write(JsonWriter& out) const { out.instant_s(us); }
};

// Written with at most two decimal places.
struct Decimal {
  static constexpr std::string_view kSchema = R"("type":"number")";
  Decimal(double number = 0) : value(number) {}  // NOLINT: implicit by design
  void write(JsonWriter& out) const { out.decimal(value); }
  double value;
};

// An integer that is written as a string.
struct Digits {
  static constexpr std::string_view kSchema = R"("type":"string","pattern":"^[0-9]+$")";
  Digits(std::uint64_t number = 0) : value(number) {}  // NOLINT: implicit by design
  void write(JsonWriter& out) const { out.digits(value); }
  std::uint64_t value;
};

// A field that is always null.
struct Null {
  static constexpr std::string_view kSchema = R"("type":"null")";
  void write(JsonWriter& out) const { out.null(); }
};

// A short string literal as a template argument.
struct Text {
  template <class... Part>
  constexpr Text(const Part&... parts) {  // NOLINT: implicit by design
    std::size_t size = 0;
    for (const std::string_view part : {std::string_view(parts)...})
      for (const char c : part) chars[size++] = c;
  }
  constexpr std::string_view view() const { return chars; }
  char chars[48]{};
};

// A string that has only one value, which needs no escaping.
template <Text value>
struct Constant {
  static constexpr Text kKeywords{R"("const":")", value.view(), "\""};
  static constexpr std::string_view kSchema = kKeywords.view(), kExpected = value.view();
  bool read(const JsonValue& json) const { return string_of(json) == kExpected; }
  void write(JsonWriter& out) const { out.text(kExpected); }
};

// Any value, byte for byte. It is borrowed, and a null is a value. Empty text is written as null.
template <>
struct Scalar<JsonValue> {
  static constexpr std::string_view kSchema{};
  static constexpr JsonKind kKind = JsonKind::null;
  static constexpr std::string_view expected() { return "a JSON value"; }
  static Fault read(const JsonValue& json, const Rule&, JsonValue& out) {
    out = json;
    return Fault::none;
  }
  static void write(JsonWriter& out, const JsonValue& value) {
    out.raw(value.text.empty() ? "null" : value.text);
  }
};
// Wraps valid JSON text for writing.
inline JsonValue raw(std::string_view json) {
  return {.text = json};
}

template <>
struct Scalar<bool> {
  static constexpr std::string_view kSchema = R"("type":"boolean")";
  static constexpr JsonKind kKind = JsonKind::boolean;
  static constexpr std::string_view expected() { return "true or false"; }
  static Fault read(const JsonValue& json, const Rule& rule, bool& out);
  static void write(JsonWriter& out, bool value) { out.boolean(value); }
};

Fault read_integer(const JsonValue& json, const Rule& rule, std::int64_t& out);
Fault read_integer(const JsonValue& json, const Rule& rule, std::uint64_t& out);

template <std::integral T>
struct Scalar<T> {
  static constexpr std::string_view kSchema = R"("type":"integer")";
  static constexpr JsonKind kKind = JsonKind::number;
  static constexpr std::string_view expected() { return "an integer"; }
  static Fault read(const JsonValue& json, const Rule& rule, T& out) {
    std::conditional_t<std::is_signed_v<T>, std::int64_t, std::uint64_t> wide = 0;
    if (const Fault fault = read_integer(json, rule, wide); fault != Fault::none) return fault;
    out = static_cast<T>(wide);
    if (out == wide) return Fault::none;
    return wide > 0 ? Fault::too_large : Fault::too_small;
  }
  static void write(JsonWriter& out, T value) { out.number(value); }
};

template <>
struct Scalar<double> {
  static constexpr std::string_view kSchema = R"("type":"number")";
  static constexpr JsonKind kKind = JsonKind::number;
  static constexpr std::string_view expected() { return "a number"; }
  static Fault read(const JsonValue& json, const Rule& rule, double& out);
  static void write(JsonWriter& out, double value);
};

// A std::string_view can only be written.
template <>
struct Scalar<std::string_view> {
  static constexpr std::string_view kSchema = R"("type":"string")";
  static void write(JsonWriter& out, std::string_view value) { out.text(value); }
};
template <>
struct Scalar<std::string> : Scalar<std::string_view> {
  static constexpr JsonKind kKind = JsonKind::string;
  static constexpr std::string_view expected() { return "a string"; }
  static Fault read(const JsonValue& json, const Rule& rule, std::string& out);
};

template <>
struct Scalar<Uuid> {
  static constexpr std::string_view kSchema = R"("type":"string","format":"uuid")";
  static constexpr JsonKind kKind = JsonKind::string;
  static constexpr std::string_view expected() { return "a UUID"; }
  static Fault read(const JsonValue& json, const Rule& rule, Uuid& out);
  static void write(JsonWriter& out, const Uuid& value) { out.uuid(value); }
};

template <>
struct Scalar<ErrorCode> {
  static constexpr std::string_view kSchema = R"("type":"string")";
  static void write(JsonWriter& out, ErrorCode value) { out.text(name_of(value)); }
};

}  // namespace queen::wire
