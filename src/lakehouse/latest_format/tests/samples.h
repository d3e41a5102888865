// Keys, shapes and rows for the tests of this module.
#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "lake/inference.h"
#include "latest_format/row_key.h"
#include "latest_format/row_layout.h"
#include "latest_format/shapes.h"

namespace queen::latest {

// `parts` are JSON values, separated by commas.
inline Bytes key_of(std::string_view parts) {
  const std::string array = fmt::format("[{}]", parts);
  JsonValue all;
  EXPECT_TRUE(JsonScanner(array).value(all)) << array;

  Bytes key;
  for (const JsonValue& part : elements_of(all).value_or(std::vector<JsonValue>()))
    append_key_part(key, part);
  return key;
}

// `rows` are the fields of the new rows.
inline NextShape source_shape(std::vector<machine::CheckedColumn> columns,
                              const std::optional<Shape>& former = {},
                              const std::vector<std::string>& rows = {}) {
  machine::CheckedTable table;
  table.columns = std::move(columns);
  ShapeFinder finder({}, {.source = &table}, former);
  for (const std::string& row : rows) finder.add(row);
  return finder.finish(former ? former->id + 1 : 1);
}

// A history table with automatic columns.
struct SampleHistory {
  SampleHistory() {
    committed.columns = lake::next_tree({});
    committed.columns.automatic = true;
  }

  // Commits a window with this payload, and returns the next shape of the latest table.
  NextShape add(std::string_view payload, KeyKind key = KeyKind::key) {
    lake::Survey survey;
    survey.add(payload);
    committed.columns = lake::infer_columns(committed.columns, survey);

    NextShape next =
        ShapeFinder({.key = key}, {.history = &committed}, shape).finish(shape ? shape->id + 1 : 1);
    shape = next.shape;
    return next;
  }

  sink::Committed committed;
  std::optional<Shape> shape;
};

inline RowLayout layout_of(const Shape& shape) {
  return RowLayout::of(shape, lake::Codec::zstd).value();
}

// For example `id int, tags list`.
inline std::string columns_of(const Shape& shape, bool shows_misfits = false) {
  std::string text;
  for (const lake::Column& column : layout_of(shape).visible(shows_misfits))
    text += fmt::format("{}{} {}", text.empty() ? "" : ", ", column.name, lake::type_name(column));
  return text;
}

}  // namespace queen::latest
