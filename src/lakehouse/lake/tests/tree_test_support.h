// Makes trees of columns from payloads, and shows them as short texts.
#pragma once

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gtest/gtest.h>

#include "lake/inference.h"
#include "lake/typed/extractor.h"

namespace queen::lake {

using Payloads = std::vector<std::string>;

inline Survey survey_of(const Payloads& payloads) {
  Survey survey;
  for (const std::string& payload : payloads) survey.add(payload);
  return survey;
}

// Returns `next`, after checking that a table can go on from `current` with it, and that it can be stored.
inline Columns checked(const Columns& current, Columns next) {
  EXPECT_TRUE(check_evolution(current, next));
  EXPECT_EQ(parse_columns(encode_columns(next)).value(), next);
  return next;
}

// Returns the columns after a window with these payloads.
inline Columns after(const Columns& current, const Payloads& payloads) {
  return checked(current, infer_columns(current, survey_of(payloads)));
}

inline Columns promote_all(const Columns& columns) {
  return promote_successors(columns, [](const Column&) { return true; });
}

// For example `a:long b:list<element:string>`.
inline std::string text_of(std::span<const Column> columns) {
  std::vector<std::string> texts;
  for (const Column& column : columns)
    texts.push_back(column.name + ":" + type_name(column) +
                    (column.is_leaf() ? "" : "<" + text_of(column.fields) + ">"));
  return fmt::format("{}", fmt::join(texts, " "));
}

// Returns the `_misfits` of a row.
inline std::vector<std::string> misfits_of(const Columns& columns, const std::string& payload,
                                           BytesView key = {}) {
  Extractor extractor(columns);
  std::vector<LeafCell> row;
  extractor.extract(payload, row, key);

  std::vector<std::string> paths;
  for (const LeafCell& cell : row)
    if (cell.leaf == extractor.leaves() - 1 && !is_null(cell.value))
      paths.emplace_back(std::get<BytesView>(cell.value));
  return paths;
}

}  // namespace queen::lake
