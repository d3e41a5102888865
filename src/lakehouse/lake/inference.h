// Chooses columns for JSON payloads that come without a schema, and changes them as the payloads change.
//
// A type is a guess from one window, and a later one can prove it wrong: a price of 1, and then of 9.5.
// Iceberg cannot change a `long` into a `double`, and a column that rounded or dropped 9.5 would give wrong
// sums without a sign. But every object keeps its payloads, so the column can be made again:
//
//   revision   columns                                       older objects
//   1001       total long
//   1002       total long, total__double replaces total      lack total__double, and are rewritten
//   1003       total double (the former total__double)       all have it
//
// The successor takes the name only once no object lacks it; sooner, the old rows would read as NULL. It must
// hold the values of those old rows too, which this window does not show. So each column remembers the kinds
// of values that it has held, and a successor is chosen for all of them.
//
// The window with 9.5 waits for revision 1003 if it can (mirror/run/table_upkeep.h). Otherwise `total` is
// marked as lacking values, and the table shows it as `total__long` until then.
//
// No value is ever rounded, and no column turns into text by itself, because that would break `sum(total)`. A
// value that no successor could hold together with the earlier ones is a misfit, and goes to the text sibling
// `total__text`. A struct whose keys prove to be data (typed/map_rule.h) gets a map as its successor, of text
// or JSON if its fields have no other type in common.
//
// These functions do no I/O, and their results are valid columns. The rules are in docs/formats/lake.md,
// "Trees".
#pragma once

#include "lake/columns.h"
#include "lake/successors.h"
#include "lake/survey.h"

namespace queen::lake {

// Returns the columns for a window with the payloads and schemas of `survey`: `current` if they need no
// change, or else its next revision. A key of the payload that is the pointer of a column which was not
// inferred gets no other. If not all new fields fit into the limits of a tree, the more frequent ones are
// taken.
Columns infer_columns(const Columns& current, const Survey& survey);

// Like infer_columns(), for the payloads of older objects. The columns that they need are hidden until they
// are filled. If the survey is of the whole table, `rows` are its rows; fields that 1% of them have then take
// the place of rarer ones if the tree is full, and objects or lists that of a rare scalar, or the reverse.
Columns infer_from_table(const Columns& current, const Survey& survey, std::optional<std::uint64_t> rows);

// Returns whether a column has values for under 1% of a table's `rows`, and misfits for at least that many.
// Its type may then be a guess from a few strays.
bool is_outnumbered(std::uint64_t values, std::uint64_t misfits, std::uint64_t rows);

// For a tree without automatic columns: lets the declared ones follow the fields that the schemas rename.
Columns follow_schemas(const Columns& current, const Survey& survey);

// Returns `columns` without the inferred fields for which the payloads of `survey` have no value. Readers
// show NULL for a field that an object lacks, and each leaf that it has costs bytes in every row group.
Columns without_absent_fields(const Columns& columns, const Survey& survey);

}  // namespace queen::lake
