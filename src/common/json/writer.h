// Writes compact JSON. Neither the nesting nor text passed to raw() is validated.
#pragma once

#include <fmt/format.h>

#include <charconv>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>

#include "base/ids.h"
#include "base/json_escape.h"
#include "base/text.h"

namespace queen {

// Appends to `out`, which must outlive the writer, and inserts the commas.
class JsonWriter {
 public:
  explicit JsonWriter(std::string& out) : out_(out) {}
  // Once the text exceeds about `kept_bytes_max`, this writer only measures it, and `out` holds garbage.
  JsonWriter(std::string& out, std::size_t kept_bytes_max) : out_(out), kept_bytes_max_(kept_bytes_max) {}

  // The size of the whole text, and whether `out` has it.
  std::size_t total_bytes() const { return dropped_bytes_ + out_.size(); }
  bool is_complete() const { return dropped_bytes_ == 0; }

  JsonWriter& open(char bracket) {
    comma();
    out_ += bracket;
    omit_comma_ = true;
    return *this;
  }
  JsonWriter& close(char bracket) {
    out_ += bracket;
    omit_comma_ = false;
    return *this;
  }
  // Starts a field whose name needs no escaping.
  JsonWriter& name(std::string_view name) {
    comma();
    out_ += '"';
    out_ += name;
    out_ += "\":";
    omit_comma_ = true;
    return *this;
  }
  // Starts a field with an arbitrary name.
  JsonWriter& key(std::string_view name) {
    text(name);
    out_ += ':';
    omit_comma_ = true;
    return *this;
  }
  JsonWriter& raw(std::string_view json) {
    comma();
    if (json.size() > kept_bytes_max_)
      dropped_bytes_ += json.size();
    else
      out_ += json;
    return *this;
  }
  JsonWriter& text(std::string_view text) {
    comma();
    const bool may_exceed = text.size() > kept_bytes_max_ / kEscapeBytesMax;
    const std::size_t bytes = may_exceed ? json_escaped_bytes(text) + 2 : 0;
    if (bytes > kept_bytes_max_)
      dropped_bytes_ += bytes;
    else
      append_json_string(out_, text);
    return *this;
  }
  JsonWriter& text_or_null(const std::optional<std::string>& value) { return value ? text(*value) : null(); }
  template <class T>
  JsonWriter& number(T value) {
    static_assert(std::is_integral_v<T> && !std::is_same_v<T, bool>);
    char digits[24];
    const auto end = std::to_chars(digits, digits + sizeof digits, value).ptr;
    return raw({digits, static_cast<std::size_t>(end - digits)});
  }
  JsonWriter& boolean(bool value) { return raw(value ? "true" : "false"); }
  JsonWriter& null() { return raw("null"); }
  JsonWriter& uuid(const Uuid& id) {
    comma();
    out_ += '"';
    id.append_to(out_);
    out_ += '"';
    return *this;
  }
  // `2031-04-05T06:07:08.000123Z`
  JsonWriter& instant(std::int64_t us) {
    comma();
    out_ += '"';
    append_iso_micros(out_, us);
    out_ += '"';
    return *this;
  }
  // Truncates to milliseconds: `2031-04-05T06:07:08.000Z`.
  JsonWriter& instant_ms(std::int64_t us) {
    instant(us);
    out_.replace(out_.size() - 5, 3, "");
    return *this;
  }
  // Truncates to seconds: `2031-04-05T06:07:08Z`.
  JsonWriter& instant_s(std::int64_t us) {
    instant(us);
    out_.erase(out_.size() - 9, 7);
    return *this;
  }
  // Rounds to two decimal places and omits trailing zeros.
  JsonWriter& decimal(double value);
  // Writes the number as a JSON string.
  JsonWriter& digits(std::uint64_t value) {
    comma();
    out_ += '"';
    omit_comma_ = true;
    number(value);
    out_ += '"';
    return *this;
  }

 private:
  static constexpr std::size_t kEscapeBytesMax = 6;

  // Precedes every name and value.
  void comma() {
    if (out_.size() > kept_bytes_max_) {
      dropped_bytes_ += out_.size();
      out_.clear();
    }
    if (!omit_comma_) out_ += ',';
    omit_comma_ = false;
  }

  std::string& out_;
  std::size_t kept_bytes_max_ = SIZE_MAX;
  std::size_t dropped_bytes_ = 0;
  bool omit_comma_ = true;
};

// A JSON string, or {"hex":"..."} if `bytes` is not valid UTF-8.
std::string json_bytes(std::string_view bytes);

// A JsonWriter with its own buffer, for building one object in a single expression.
class JsonObject {
 public:
  JsonObject& raw(std::string_view name, std::string_view json);
  JsonObject& text(std::string_view name, std::string_view value) { return raw(name, json_string(value)); }
  // Writes null for an empty string.
  JsonObject& text_or_null(std::string_view name, std::string_view value);
  JsonObject& time(std::string_view name, std::optional<std::int64_t> us);

  template <class T>
    requires std::is_arithmetic_v<T>
  JsonObject& add(std::string_view name, T value) {
    return raw(name, fmt::format("{}", value));
  }
  JsonObject& add(std::string_view name, std::string_view bytes) { return raw(name, json_bytes(bytes)); }
  JsonObject& add(std::string_view name, const Uuid& value) { return text(name, value.str()); }
  template <class T>
  JsonObject& add(std::string_view name, const std::optional<T>& value) {
    return value ? add(name, *value) : raw(name, "null");
  }
  std::string str() const { return '{' + fields_ + '}'; }

 private:
  std::string fields_;
};

}  // namespace queen
