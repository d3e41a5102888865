// Records which objects have had a key with a value and no column: a stray, or one beyond a bound.
//
// A new column is NULL in older objects, which is right only if their payloads lack its key. So a key that
// was left out must not get its column like a new one: that column is hidden until those objects are filled.
// The record is never cleared, and so errs towards a needless fill. These functions do no I/O.
#pragma once

#include "lake/columns.h"
#include "lake/survey.h"

namespace queen::lake {

// Notes the keys of `survey` for which `tree` has no column. The caller validates the result.
void note_omitted_keys(Columns& tree, const Survey& survey);

// Notes that the structs among `columns`, at any depth, may lack a column for any key.
void omit_any_key(std::span<Column> columns);
// Likewise for a whole tree that takes no new columns for a while. Returns `current`, or its next revision.
Columns with_any_key_omitted(const Columns& current);

// Returns whether `column`, or one in it, has omitted a key.
bool omits_keys(const Column& column);

// Returns whether `tree` has a new field whose key `former` may have omitted.
bool has_late_fields(const Columns& tree, const Columns& former);

}  // namespace queen::lake
