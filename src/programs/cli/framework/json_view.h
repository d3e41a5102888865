// Convenient read access to a server's JSON response that keeps the bytes of every value.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "json/reader.h"

namespace queen::cli {

// Borrows the text. A missing value, or text that is not JSON, behaves like null; no method fails.
class JsonView {
 public:
  JsonView() = default;
  // Accepts a few more levels than kNestingMax, for the objects and arrays that enclose a payload.
  explicit JsonView(std::string_view json);
  explicit JsonView(std::string&&) = delete;
  // Returns nullopt unless `json` is one value that a broker accepts as a payload.
  static std::optional<JsonView> of_payload(std::string_view json);

  // `path` is field names separated by dots. An empty path selects this value.
  JsonView operator[](std::string_view path) const;
  std::vector<JsonView> elements() const;
  std::vector<std::pair<std::string, JsonView>> fields() const;

  // A string without quotes and escapes, nothing for null, and the JSON text of any other value.
  std::string text() const;
  std::int64_t integer() const { return integral_of(value_).value_or(0); }
  double number() const;
  bool is_true() const { return value_.is_true(); }
  bool is_null() const { return value_.is_null(); }
  JsonKind kind() const { return value_.kind; }
  // True for null, false, 0 and an empty array.
  bool is_nothing() const;
  std::string_view json() const { return value_.text; }
  // For wire::read().
  JsonValue value() const { return value_; }

 private:
  explicit JsonView(JsonValue value) : value_(value) {}

  JsonValue value_{.text = "null"};
};

// Joins JSON texts.
std::string json_array(const std::vector<std::string>& elements);

}  // namespace queen::cli
