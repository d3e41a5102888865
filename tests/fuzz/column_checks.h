// What the fuzzers of typed columns require of every tree, and of every object that is written with one.
#pragma once

#include <span>
#include <string_view>
#include <vector>

#include "base/invariant.h"
#include "lake/inference.h"
#include "lake/record_reader.h"
#include "lake/statistics.h"
#include "support/parquet_rows.h"

namespace queen::fuzz {

// Removes the input up to the next `separator`, and returns it.
inline std::string_view take_until(std::string_view& input, char separator) {
  const std::string_view part = input.substr(0, input.find(separator));
  input.remove_prefix(std::min(input.size(), part.size() + 1));
  return part;
}

// The columns of a queue that has just got automatic ones.
inline lake::Columns empty_automatic_tree() {
  lake::Columns tree = lake::next_tree({});
  tree.automatic = true;
  return tree;
}

inline void expect_storable(const lake::Columns& columns) {
  const std::string json = lake::encode_columns(columns);
  const auto parsed = lake::parse_columns(json);
  INVARIANT(parsed.has_value(), "{}: {}", parsed.error().what, json);
  INVARIANT(*parsed == columns, "changed by storing it: {}", json);
}

// Returns `next`, after checking that a table can go from `current` to it.
inline lake::Columns evolved(const lake::Columns& current, lake::Columns next) {
  expect_storable(next);
  const Status follows = lake::check_evolution(current, next);
  INVARIANT(follows.has_value(), "{}: {}", follows.error().what, lake::encode_columns(next));
  return next;
}

// Writes an object and returns its rows as Arrow reads them. The payloads' values must be UTF-8 JSON.
inline std::vector<test::StoredValue> rows_written_with(const lake::Columns& columns,
                                                        std::span<const std::string_view> payloads) {
  const auto writer =
      lake::make_writer({lake::Format::parquet, lake::Codec::snappy}, {}, columns, lake::MessageColumns::yes);
  for (const std::string_view payload : payloads) {
    const Status pushed = writer->push({"p", writer->records(), "t", 0, payload});
    INVARIANT(pushed.has_value(), "a payload was rejected: {}", pushed.error().what);
  }

  const Bytes object = writer->finish().value();
  const Status verified = lake::verify_typed_values(object);
  INVARIANT(verified.has_value(), "{}", verified.error().what);
  INVARIANT(lake::read_statistics(object).value().typed_columns == columns, "the footer has other columns");

  auto rows = test::read_parquet_rows(object);
  INVARIANT(rows.has_value(), "Arrow rejects the object: {}", rows.error().what);
  INVARIANT(rows->size() == payloads.size(), "{} rows for {} payloads", rows->size(), payloads.size());
  return *std::move(rows);
}

}  // namespace queen::fuzz
