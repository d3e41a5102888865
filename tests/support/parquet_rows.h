// Reads a Parquet file as a query engine does: with Arrow's reader, and by field id. It uses none of Queen's
// code.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace queen::test {

struct StoredValue {
  enum class Type : std::uint8_t {
    null,
    boolean,
    int64,
    float64,
    decimal,
    timestamp,
    date,  // `time_us` is its midnight in UTC
    string,
    binary,
    structure,
    list,
    map,
    other,  // its value is not read
  };
  Type type = Type::null;
  std::string text = {};  // of a string, a binary, a boolean, an int64 or a decimal
  double real = 0;
  std::int64_t time_us = 0;
  std::map<int, StoredValue> fields = {};  // of a struct, by field id
  // Of a list or a map. Each is a struct that has the element, or the key and the value.
  std::vector<StoredValue> entries = {};

  bool is_null() const { return type == Type::null; }
  // Returns null if the file does not have the field.
  const StoredValue* find(int id) const { return fields.contains(id) ? &fields.at(id) : nullptr; }
};

// Returns a struct for each row. Errors: corrupt (Arrow rejects the file or its values).
Result<std::vector<StoredValue>> read_parquet_rows(std::string_view file);

}  // namespace queen::test
