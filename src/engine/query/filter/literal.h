// A JSON value in a filter, and how the values of messages compare with it. Nothing is converted: a number
// never equals a string.
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "json/reader.h"
#include "machine/model/decimal.h"

namespace queen::query {

// What a field of a message has. Names and headers are strings without being JSON.
struct FieldValue {
  JsonKind kind = JsonKind::string;
  std::string_view text;  // a string as it is, and anything else as JSON

  // Borrows from both arguments.
  static FieldValue of(const JsonValue& json, StringArena& unescaped);
};

class Literal {
 public:
  // Returns nullopt if `json` has more than `levels_max` levels, a number beyond a double or a lone
  // surrogate.
  static std::optional<Literal> of(const JsonValue& json, std::size_t levels_max);

  JsonKind kind() const { return kind_; }
  const std::vector<Literal>& elements() const { return elements_; }
  // Appends JSON, which is the same for equal literals.
  void append_to(std::string& out) const;

  bool equals(const FieldValue& value) const;
  // Returns how `value` compares with this. They are unordered unless both are numbers or both are strings.
  std::partial_ordering order_of(const FieldValue& value) const;
  bool is_prefix_of(const FieldValue& value) const { return value.text.starts_with(text_); }

 private:
  bool has_elements(const JsonValue& array) const;
  bool has_fields(const JsonValue& object) const;

  JsonKind kind_ = JsonKind::null;
  std::string text_;  // as in FieldValue; empty for an array or an object
  machine::Decimal number_;
  std::optional<std::int64_t> integer_;  // the number once more, which compares far faster
  std::vector<std::string> names_;       // of an object, sorted
  std::vector<Literal> elements_;        // of an array, or the values for `names_`
};

}  // namespace queen::query
