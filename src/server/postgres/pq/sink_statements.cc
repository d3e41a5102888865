#include "postgres/pq/sink_statements.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <ranges>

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

}  // namespace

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

Statement conversion_statement(const RowChange& change, const TargetTable& table) {
  Statement statement;
  std::vector<std::string> casts;
  for (const ColumnValues* values : {&change.values, &change.old_key}) {
    for (const auto& [column, value] : *values) {
      statement.parameters.push_back(value);
      casts.push_back(cast_to_column(fmt::format("${}::text", casts.size() + 1), table.columns[column]));
    }
  }

  statement.sql = fmt::format("SELECT {}", fmt::join(casts, ", "));
  return statement;
}

void ChangeStatements::add(const RowChange& change) {
  if (change.action == RowChange::Action::remove_all) {
    // TRUNCATE would need another privilege, and would deadlock with the other workers' locks.
    end_set();
    return emit({.sql = "DELETE FROM " + table_.own_rows()});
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

  // The time to plan a statement grows with its clauses.
  constexpr std::size_t kMergedShapesMax = 32;
  const std::size_t shapes_max =
      action == RowChange::Action::upsert && table_.has_merge ? kMergedShapesMax : 1;
  const auto is_its = [&values](const Shape& shape) {
    return std::ranges::equal(shape, values | std::views::keys);
  };
  auto shape = static_cast<std::size_t>(std::ranges::find_if(shapes_, is_its) - shapes_.begin());
  if (action != action_ || shape >= shapes_max || keys_.contains(key)) {
    end_set();
    action_ = action;
    shape = 0;
  }

  if (shape == shapes_.size()) {
    shapes_.emplace_back(std::from_range, values | std::views::keys);
    for (const std::size_t column : shapes_.back())
      if (const auto [array, is_new] = arrays_.try_emplace(column); is_new)
        for (std::size_t row = 0; row < rows_; ++row) array->second.add(SqlValue());
  }

  static const SqlValue kAbsent;
  auto value = values.begin();
  for (auto& [column, array] : arrays_)
    array.add(value != values.end() && value->first == column ? (value++)->second : kAbsent);
  shape_of_rows_.add(std::to_string(shape));
  if (!key.empty()) keys_.insert(std::move(key));
  ++rows_;
}

// Gives the row its new key, and keeps the columns that the event lacks.
void ChangeStatements::move_row(const RowChange& change) {
  const auto is_fixed = [&](std::size_t column) {
    return table_.columns[column].always_identity || table_.columns[column].is_generated;
  };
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
  const std::string name = table_.own_rows();
  emit({.sql = fmt::format(
            "DELETE FROM {0} AS t WHERE {1} AND NOT ({2}) AND EXISTS (SELECT FROM {0} AS t WHERE {2})", name,
            has_key(new_value), has_key(old_value)),
        .parameters = parameters});
  emit({.sql = fmt::format("UPDATE {} AS t SET {} WHERE {}", name, set_key, has_key(old_value)),
        .parameters = std::move(parameters)});
}

void ChangeStatements::end_set() {
  if (rows_ == 0) return;

  Statement statement{.sql = set_sql()};
  for (auto& [column, array] : arrays_) statement.parameters.emplace_back(array.take());
  if (std::string shapes = shape_of_rows_.take(); shapes_.size() > 1)
    statement.parameters.emplace_back(std::move(shapes));
  emit(std::move(statement));

  rows_ = 0;
  shapes_.clear();
  arrays_.clear();
  keys_.clear();
}

void ChangeStatements::emit(Statement statement) {
  sql_bytes_ += statement.sql.size();
  statements_.push_back(std::move(statement));
}

ChangeStatements::Shape ChangeStatements::written_columns(Shape shape) const {
  std::erase_if(shape, [&](std::size_t column) { return table_.columns[column].is_generated; });
  return shape;
}

std::string ChangeStatements::assignments(const Shape& shape) const {
  std::vector<std::size_t> changed = written_columns(shape);
  std::erase_if(changed, [&](std::size_t column) {
    return table_.columns[column].always_identity || std::ranges::binary_search(table_.key, column);
  });
  return join_columns(changed, ", ", [&](std::size_t column) {
    return fmt::format("{} = s.c{}", quote_identifier(table_.columns[column].name), column);
  });
}

std::string ChangeStatements::same_key() const {
  return join_columns(table_.key, " AND ", [&](std::size_t column) {
    return fmt::format("{} = s.c{}", stored_column(table_.columns[column]), column);
  });
}

std::string ChangeStatements::insert_head(const Shape& shape) const {
  const auto name_of = [&](std::size_t column) { return quote_identifier(table_.columns[column].name); };
  return fmt::format("({}) OVERRIDING SYSTEM VALUE", join_columns(written_columns(shape), ", ", name_of));
}

std::string ChangeStatements::inserted_values(const Shape& shape) const {
  return join_columns(written_columns(shape), ", ",
                      [](std::size_t column) { return fmt::format("s.c{}", column); });
}

// The changes become the relation `s`, with the columns c0, c1 and so on, their number in `place`
// and, if there are several, their `shape`.
std::string ChangeStatements::rows_sql() const {
  const Shape columns(std::from_range, arrays_ | std::views::keys);
  const auto list = [&](const auto& text_of) { return join_columns(columns, ", ", text_of); };
  std::size_t parameter = 0;
  const std::string arrays =
      list([&](std::size_t) { return fmt::format("unnest(${}::text[])", ++parameter); });
  const std::string aliases = list([](std::size_t column) { return fmt::format("c{}", column); });
  const std::string casts = list([&](std::size_t column) {
    return fmt::format("{} AS c{}", cast_to_column(fmt::format("c{}", column), table_.columns[column]),
                       column);
  });
  const bool has_shapes = shapes_.size() > 1;
  return fmt::format("SELECT {0}{3}, place FROM ROWS FROM ({1}{4}) WITH ORDINALITY AS u({2}{3}, place)",
                     casts, arrays, aliases, has_shapes ? ", shape" : "",
                     has_shapes ? fmt::format(", unnest(${}::int[])", parameter + 1) : "");
}

// ON CONFLICT is not used, since it checks NOT NULL on the columns that a message leaves out, even if it then
// updates.
std::string ChangeStatements::set_sql() const {
  const std::string name = table_.own_rows();
  if (action_ == RowChange::Action::insert)
    return fmt::format("INSERT INTO {} {} SELECT {} FROM ({}) AS s", quote_table(table_.name),
                       insert_head(shapes_.front()), inserted_values(shapes_.front()), rows_sql());
  if (action_ == RowChange::Action::remove)
    return fmt::format("DELETE FROM {} AS t USING ({}) AS s WHERE {}", name, rows_sql(), same_key());

  const std::string changed = assignments(shapes_.front());
  if (action_ == RowChange::Action::update && changed.empty()) return rows_sql();
  if (action_ == RowChange::Action::update)
    return fmt::format("UPDATE {} AS t SET {} FROM ({}) AS s WHERE {}", name, changed, rows_sql(),
                       same_key());

  return table_.has_merge ? merge_sql() : upsert_without_merge();
}

std::string ChangeStatements::merge_sql() const {
  std::string sql =
      fmt::format("MERGE INTO {} AS t USING ({}) AS s ON {}", table_.own_rows(), rows_sql(), same_key());
  for (std::size_t i = 0; i < shapes_.size(); ++i) {
    const std::string changed = assignments(shapes_[i]);
    sql += fmt::format(" WHEN MATCHED{0} THEN {1} WHEN NOT MATCHED{0} THEN INSERT {2} VALUES ({3})",
                       shapes_.size() > 1 ? fmt::format(" AND s.shape = {}", i) : "",
                       changed.empty() ? "DO NOTHING" : "UPDATE SET " + changed, insert_head(shapes_[i]),
                       inserted_values(shapes_[i]));
  }
  return sql;
}

// Inserts what it has neither updated nor can lock. Both tests are needed to do what MERGE does: a trigger
// may skip the update of a row that exists, and the statement still sees a row that another has just deleted.
// Of two equal keys, one is updated and the other inserted, so the statement fails.
std::string ChangeStatements::upsert_without_merge() const {
  const std::string name = table_.own_rows(), changed = assignments(shapes_.front());
  const std::string update =
      changed.empty()
          ? "SELECT place FROM s WHERE false"
          : fmt::format("UPDATE {} AS t SET {} FROM s WHERE {} RETURNING s.place", name, changed, same_key());
  return fmt::format(
      "WITH s AS ({0}), updated AS ({1}) INSERT INTO {6} {3} SELECT {4} FROM s "
      "WHERE s.place NOT IN (TABLE updated) AND NOT EXISTS (SELECT FROM {2} AS t WHERE {5} FOR KEY SHARE)",
      rows_sql(), update, name, insert_head(shapes_.front()), inserted_values(shapes_.front()), same_key(),
      quote_table(table_.name));
}

}  // namespace queen::postgres
