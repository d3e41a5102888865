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
// From revision 1002 on both columns are filled, and a row whose value `total` cannot hold names it in
// `_misfits`. The successor takes the name only once no object lacks it; sooner, the old rows would read as
// NULL. It must hold the values of those old rows too, which this window does not show. So each column
// remembers the kinds of values that it has held, and a successor is chosen for all of them.
//
// No value is ever rounded, and no column turns into text by itself, because that would break `sum(total)`. A
// value that no successor could hold together with the earlier ones stays a misfit. Likewise a struct becomes
// a map only if one type other than text holds all its fields, or they are all text already.
//
// These functions do no I/O, and their results are valid columns. The rules are in docs/formats/lake.md,
// "Trees".
#pragma once

#include "base/function_ref.h"
#include "lake/columns.h"
#include "lake/survey.h"

namespace queen::lake {

// Returns the columns for a window with the payloads and schemas of `survey`: `current` if they need no
// change, or else its next revision. A key of the payload that is the pointer of a column which was not
// inferred gets no other. If not all new fields fit into the limits of a tree, the more frequent ones are
// taken.
Columns infer_columns(const Columns& current, const Survey& survey);

// Returns `columns` without the inferred fields for which the payloads of `survey` have no value. Readers
// show NULL for a field that an object lacks, and each leaf that it has costs bytes in every row group.
Columns without_absent_fields(const Columns& columns, const Survey& survey);

// Gives each successor for which `is_filled` returns true the name and the place of the column that it
// replaces, unless that column is itself a successor. Returns `current` if there is none, or else its next
// revision.
Columns promote_successors(const Columns& current, FunctionRef<bool(const Column& successor)> is_filled);

// Returns the revisions whose objects may lack values that `tree` takes from their payloads, and so must be
// rewritten. A new field adds none, because older payloads do not have it.
struct RevisionRange {
  int from = 0, before = 0;
};
std::vector<RevisionRange> unfilled_revisions(const Columns& tree);

}  // namespace queen::lake
