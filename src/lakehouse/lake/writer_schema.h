// Takes automatic columns from the schema with which a value was written.
//
// A schema is described as a Column without ids, and mostly without names: a struct with a field for each key
// of the value's JSON. A tree follows the versions of a schema in this way:
//
//   the schema has                           the tree
//   a new field                              gains it
//   a field with an alias or a known tag     renames the column, which then reads both keys
//   a former name for another field          gains a column, which has that key from this schema on
//   known tags with each other's names       exchanges the names, and the keys from this schema on
//   a known tag, and a lower id              keeps its names, and reads the older key up to this schema
//   a wider integer or decimal               widens the column
//   another number type                      gains a successor (inference.h)
//   a time instead of a date                 gains a successor, in which a date is its midnight in UTC
//   a string instead of bytes                gains a successor, which has the bytes as base64
//   any other type                           stays, and values that do not fit are misfits
//
// These functions do no I/O and are thread-safe.
#pragma once

#include "lake/columns.h"

namespace queen::lake {

// The parts of a description.
Column schema_leaf(ColumnType type);
Column schema_decimal(std::int64_t precision, std::int64_t scale);  // text, if no column is that large
Column schema_list(Column element);
Column schema_map(Column value);
Column schema_struct(std::vector<Column> fields);  // JSON text if there are none, since Parquet needs a field
Column schema_field(std::string_view key, Column type, std::span<const std::string> aliases = {});

// The scale of a column for decimals whose values each have their own.
inline constexpr int kVariableScale = 9;

// Returns a description that holds the values of both, for a union of them.
Column schema_union(Column one, const Column& other);

// Changes `tree` so that it holds the values of `schema`, a struct. At most `leaves_left` leaves are added,
// and deducted from it. The caller validates the result.
enum class Successors : bool { no, yes };
enum class SchemaOf : bool { window, older_rows };
void adopt_schema(Columns& tree, const Column& schema, std::size_t& leaves_left, Successors successors,
                  SchemaOf origin);

// Lets the declared columns of `tree` also read the names that `schema` has given to their fields.
void follow_renames(Columns& tree, const Column& schema);

// Like adopt_schema(), for announced types (announcement.h), within the room that the tree has left. They
// follow a table whose columns can change to any type. So where no type of its own holds both a column's
// values and the announced ones, the column gains a successor of the type `string`, or else `json`.
void adopt_announced(Columns& tree, const Column& payload, std::size_t leaves_max, Successors successors);

}  // namespace queen::lake
