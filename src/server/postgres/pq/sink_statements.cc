#include "postgres/pq/sink_statements.h"

#include <fmt/format.h>

#include <algorithm>

namespace queen::postgres {
namespace {

// Joins `text_of(column)` for each of `columns`.
std::string join_columns(std::span<const std::size_t> columns, std::string_view separator,
                         const auto& text_of) {
  std::string out;
  for (const std::size_t column : columns) {
    if (!out.empty()) out += separator;
    out += text_of(column);
  }
  return out;
}

// Returns SQL that converts the expression `text` to the column's type.
std::string cast_to_column(std::string_view text, const TargetColumn& column) {
  if (column.kind != TargetColumn::Kind::composite || column.is_array)
    return fmt::format("{}::{}", text, column.type);

  // The text form of a composite value starts with a parenthesis, so this is a JSON object.
  return fmt::format(
      "CASE WHEN starts_with({0}, '{{') THEN jsonb_populate_record(NULL::{1}, {0}::jsonb) ELSE {0}::{1} END",
      text, column.type);
}

// The cast is for a domain over an enum, which has no `=` of its own. An index can still be used.
std::string stored_column(const TargetColumn& column) {
  return fmt::format("t.{}::{}", quote_identifier(column.name), column.type);
}

}  // namespace

void ChangeStatements::add(const RowChange& change) {
  if (change.action == RowChange::Action::remove_all) {
    // TRUNCATE would need another privilege, and would deadlock with the other workers' locks.
    end_set();
    return emit({.sql = "DELETE FROM " + quote_table(table_.name)});
  }

  if (!change.old_key.empty()) move_row(change);
  add_to_set(change.action, change.values);
}

std::vector<Statement> ChangeStatements::finish() {
  end_set();
  return std::move(statements_);
}

// Keys with different texts can still be equal, such as 1.0 and 1.00. The statement then fails, and the sink
// halves the batch until they are apart.
void ChangeStatements::add_to_set(RowChange::Action action, const ColumnValues& values) {
  SqlRow key;
  for (const std::size_t column : table_.key) key.push_back(values.at(column));

  const bool has_columns = std::ranges::equal(columns_, values, {}, {}, &ColumnValues::value_type::first);
  if (action != action_ || !has_columns || keys_.contains(key)) {
    end_set();
    action_ = action;
    for (const auto& [column, value] : values) columns_.push_back(column);
    arrays_.resize(columns_.size());
  }

  if (!key.empty()) keys_.insert(std::move(key));
  auto array = arrays_.begin();
  for (const auto& [column, value] : values) (array++)->add(value);
}

// Gives the row its new key, and keeps the columns that the event lacks.
void ChangeStatements::move_row(const RowChange& change) {
  const auto is_fixed = [&](std::size_t column) { return table_.columns[column].always_identity; };
  if (std::ranges::any_of(table_.key, is_fixed)) return add_to_set(RowChange::Action::remove, change.old_key);
  end_set();

  SqlRow parameters;
  std::map<std::size_t, std::string> old_value, new_value;
  for (const std::size_t column : table_.key) {
    parameters.push_back(change.old_key.at(column));
    old_value[column] = cast_to_column(fmt::format("${}::text", parameters.size()), table_.columns[column]);
    parameters.push_back(change.values.at(column));
    new_value[column] = cast_to_column(fmt::format("${}::text", parameters.size()), table_.columns[column]);
  }
  const auto has_key = [&](const std::map<std::size_t, std::string>& value) {
    return join_columns(table_.key, " AND ", [&](std::size_t column) {
      return stored_column(table_.columns[column]) + " = " + value.at(column);
    });
  };
  const std::string set_key = join_columns(table_.key, ", ", [&](std::size_t column) {
    return quote_identifier(table_.columns[column].name) + " = " + new_value.at(column);
  });

  // The new key was free in the source. The target has it only if events are being replayed over its rows.
  const std::string name = quote_table(table_.name);
  emit({.sql = fmt::format(
            "DELETE FROM {0} AS t WHERE {1} AND NOT ({2}) AND EXISTS (SELECT FROM {0} AS t WHERE {2})", name,
            has_key(new_value), has_key(old_value)),
        .parameters = parameters});
  emit({.sql = fmt::format("UPDATE {} AS t SET {} WHERE {}", name, set_key, has_key(old_value)),
        .parameters = std::move(parameters)});
}

void ChangeStatements::end_set() {
  if (columns_.empty()) return;

  Statement statement{.sql = set_sql()};
  for (ArrayParameter& array : arrays_) statement.parameters.emplace_back(array.take());
  emit(std::move(statement));

  columns_.clear();
  arrays_.clear();
  keys_.clear();
}

void ChangeStatements::emit(Statement statement) {
  sql_bytes_ += statement.sql.size();
  statements_.push_back(std::move(statement));
}

std::string ChangeStatements::assignments() const {
  std::vector<std::size_t> changed = columns_;
  std::erase_if(changed, [&](std::size_t column) {
    return table_.columns[column].always_identity || std::ranges::binary_search(table_.key, column);
  });
  return join_columns(changed, ", ", [&](std::size_t column) {
    return fmt::format("{} = s.c{}", quote_identifier(table_.columns[column].name), column);
  });
}

// The changes are the relation `s`, with the columns c0, c1 and so on.
std::string ChangeStatements::set_sql() const {
  const auto list = [&](const auto& text_of) { return join_columns(columns_, ", ", text_of); };
  std::size_t parameter = 0;
  const std::string arrays =
      list([&](std::size_t) { return fmt::format("unnest(${}::text[])", ++parameter); });
  const std::string aliases = list([](std::size_t column) { return fmt::format("c{}", column); });
  const std::string casts = list([&](std::size_t column) {
    return fmt::format("{} AS c{}", cast_to_column(fmt::format("c{}", column), table_.columns[column]),
                       column);
  });
  const std::string rows = fmt::format("SELECT {} FROM ROWS FROM ({}) AS u({})", casts, arrays, aliases);

  const std::string name = quote_table(table_.name);
  const std::string names =
      list([&](std::size_t column) { return quote_identifier(table_.columns[column].name); });
  if (action_ == RowChange::Action::insert)
    return fmt::format("INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE {}", name, names, rows);

  const std::string same_key = join_columns(table_.key, " AND ", [&](std::size_t column) {
    return fmt::format("{} = s.c{}", stored_column(table_.columns[column]), column);
  });
  if (action_ == RowChange::Action::remove)
    return fmt::format("DELETE FROM {} AS t USING ({}) AS s WHERE {}", name, rows, same_key);

  // ON CONFLICT would check NOT NULL on the columns that a message leaves out, even if it then updates.
  const std::string changed = assignments();
  std::string merge = fmt::format("MERGE INTO {} AS t USING ({}) AS s ON {} WHEN MATCHED THEN {}", name, rows,
                                  same_key, changed.empty() ? "DO NOTHING" : "UPDATE SET " + changed);
  if (action_ == RowChange::Action::upsert)
    merge += fmt::format(" WHEN NOT MATCHED THEN INSERT ({}) OVERRIDING SYSTEM VALUE VALUES ({})", names,
                         list([](std::size_t column) { return fmt::format("s.c{}", column); }));
  return merge;
}

}  // namespace queen::postgres
