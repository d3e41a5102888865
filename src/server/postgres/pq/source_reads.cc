#include "postgres/pq/source_reads.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

namespace queen::postgres {
namespace {

// A table that inherits from this one is another table, but a partition is not.
std::string rows_of(const TableName& name, const CatalogTable& table) {
  return (table.is_partitioned() ? "" : "ONLY ") + quote_table(name);
}

std::string quoted_list(std::span<const std::string> names) {
  std::vector<std::string> quoted;
  quoted.reserve(names.size());
  for (const std::string& name : names) quoted.push_back(quote_identifier(name));
  return fmt::to_string(fmt::join(quoted, ", "));
}

// Requires that the first `count` columns of the key equal the parameters of their numbers, except that the
// last is compared with `last_operator`.
std::string key_condition(const CatalogTable& table, std::size_t count, std::string_view last_operator) {
  std::vector<std::string> terms;
  for (std::size_t i = 0; i < count; ++i) {
    const KeyColumn& column = table.key[i];
    terms.push_back(fmt::format("{0}::{4} OPERATOR({1}.{2}) ${3}::{4}", quote_identifier(column.name),
                                column.operator_schema_sql, i + 1 == count ? last_operator : "=", i + 1,
                                column.type_sql));
  }
  return fmt::to_string(fmt::join(terms, " AND "));
}

}  // namespace

// A comparison of rows, `(a, b) > ($1, $2)`, takes one operator for all columns, which may be in different
// schemas. So the rows after a key are the union of `a = $1 AND b > $2` and `a > $1`, each a range of the
// index.
Statement chunk_statement(const ChunkRequest& request, const CatalogTable& table) {
  std::vector<std::string> names;
  names.reserve(table.table.columns.size());
  for (const Column& column : table.table.columns) names.push_back(column.name);

  const std::string select =
      fmt::format("SELECT {} FROM {}", quoted_list(names), rows_of(request.table.table, table));
  const std::string order =
      fmt::format("ORDER BY {} LIMIT {}", quoted_list(table.table.key), request.rows_max);
  if (request.after.size() != table.key.size()) return {.sql = fmt::format("{} {}", select, order)};

  std::vector<std::string> ranges;
  for (std::size_t count = table.key.size(); count > 0; --count)
    ranges.push_back(fmt::format("({} WHERE {} {})", select, key_condition(table, count, ">"), order));
  return {.sql = fmt::format("SELECT * FROM ({}) AS ranges {}", fmt::join(ranges, " UNION ALL "), order),
          .parameters = {request.after.begin(), request.after.end()}};
}

Statement row_statement(const TableName& name, const CatalogTable& table, std::span<const std::string> key,
                        std::span<const std::string> columns) {
  return {.sql = fmt::format("SELECT {} FROM {} WHERE {}", quoted_list(columns), rows_of(name, table),
                             key_condition(table, table.key.size(), "=")),
          .parameters = {key.begin(), key.end()}};
}

Statement mark_statement(const std::string& mark) {
  return {.sql = "SELECT pg_logical_emit_message(true, $1, ''::text)", .parameters = {mark}};
}

Statement outbox_statement(const TableName& name, const CatalogTable& table, const std::string& mark) {
  // format() gives the text that the stream would have. A cast does not for every type.
  std::vector<std::string> values;
  for (const std::string_view column : kOutboxColumns) {
    const bool exists = std::ranges::count(table.table.columns, column, &Column::name) > 0;
    values.push_back(exists ? fmt::format("CASE WHEN num_nulls({0}) = 0 THEN format('%s', {0}) END",
                                          quote_identifier(column))
                            : "NULL");
  }

  const std::string rows =
      fmt::format("SELECT json_build_array({})::text AS queen_content FROM {} ORDER BY {}",
                  fmt::join(values, ", "), rows_of(name, table), quoted_list(table.table.key));
  return {.sql = fmt::format("SELECT count(pg_logical_emit_message(true, $1, convert_to(queen_content, "
                             "'UTF8'))) FROM ({} OFFSET 0) AS rows",
                             rows),
          .parameters = {mark}};
}

}  // namespace queen::postgres
