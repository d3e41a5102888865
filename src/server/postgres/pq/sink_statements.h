// Turns a sink's changes into few statements. No I/O.
//
// Consecutive changes with the same action and columns, and with different keys, become one statement whose
// parameters are an array of text for each column. A statement's text thus depends only on the columns.
//
// Upserts may differ in their columns, their *shape*, because a MERGE can have clauses for each. So a column
// that a message lacks keeps its value or gets its default, as it would in a statement of its own.
#pragma once

#include <set>

#include "postgres/pq/sink_rows.h"

namespace queen::postgres {

// Builds the text form of an array, for a parameter.
class ArrayParameter {
 public:
  void add(const SqlValue& value) {
    if (text_.size() > 1) text_ += ',';
    append_array_element(text_, value);
  }
  std::string take() { return std::exchange(text_, "{") += '}'; }

 private:
  std::string text_ = "{";
};

// Returns SQL that converts the expression `text` to the column's type.
std::string cast_to_column(std::string_view text, const TargetColumn& column);
// Returns SQL for the column of the relation `t`, to be compared with such a value.
std::string stored_column(const TargetColumn& column);

// Returns a statement that converts the values of a change, and touches no table.
Statement conversion_statement(const RowChange& change, const TargetTable& table);

class ChangeStatements {
 public:
  // `table` outlives this object.
  explicit ChangeStatements(const TargetTable& table) : table_(table) {}

  void add(const RowChange& change);
  // Returns the size of the SQL so far, without parameters.
  std::size_t sql_bytes() const { return sql_bytes_; }
  // Returns statements that have the effect of the changes in their order.
  std::vector<Statement> finish();

 private:
  using Shape = std::vector<std::size_t>;  // ascending columns

  void add_to_set(RowChange::Action action, const ColumnValues& values);
  void move_row(const RowChange& change);
  void end_set();
  void emit(Statement statement);

  std::string set_sql() const;
  std::string rows_sql() const;
  std::string merge_sql() const;
  std::string upsert_without_merge() const;
  std::string insert_head(const Shape& shape) const;
  std::string inserted_values(const Shape& shape) const;
  std::string same_key() const;
  std::string assignments(const Shape& shape) const;
  Shape written_columns(Shape shape) const;

  const TargetTable& table_;
  std::vector<Statement> statements_;
  std::size_t sql_bytes_ = 0;

  // The changes that have no statement yet.
  RowChange::Action action_ = RowChange::Action::insert;
  std::size_t rows_ = 0;
  std::vector<Shape> shapes_;
  std::map<std::size_t, ArrayParameter> arrays_;  // by column, for those of any shape
  ArrayParameter shape_of_rows_;                  // positions in `shapes_`
  std::set<SqlRow> keys_;
};

}  // namespace queen::postgres
