// What follows from a tree's successors and new columns (inference.h): which names a table hides, which
// objects must be filled, and the promotion at the end. These functions do no I/O, and their results are
// valid columns.
#pragma once

#include <set>

#include "base/function_ref.h"
#include "lake/columns.h"

namespace queen::lake {

// Gives each successor for which `is_filled` returns true the name and the place of the column that it
// replaces, unless that column is itself a successor, and shows the hidden columns that are filled. Returns
// `current` if there is none, or else its next revision. If `current` has no room for a successor, a hidden
// column may be waiting for one, and is shown only by the next call.
Columns promote_successors(const Columns& current, FunctionRef<bool(const Column& successor)> is_filled);

bool has_successors(const Columns& tree);
// Returns how many more successors `tree` may have.
std::size_t room_for_successors(const Columns& tree);
// Returns the revision with which the newest successor began, or 0.
int newest_successor_since(const Columns& tree);
// Returns whether a column is hidden only because older objects have yet to be filled with it.
bool has_unfilled_columns(const Columns& tree);
// Returns the revision with which the newest of those began, or 0.
int newest_unfilled_since(const Columns& tree);

// Sets Column::lacks_values in the automatic columns that began after `revision`, if older objects may have
// values for them. Returns whether there are any.
bool hide_new_columns(std::vector<Column>& siblings, int revision);
// Likewise in the columns whose successors began after it.
void hide_replaced_columns(std::vector<Column>& siblings, int revision);

// Returns `current` without these leaves and what that leaves empty: itself, or else its next revision.
// Older objects are then to be purged of their names.
Columns without_leaves(const Columns& current, const std::set<int>& ids);

// Has older objects purged of the names that left the tree earlier. Returns `current`, or its next revision.
Columns with_former_names_purged(const Columns& current);

using MisfitsOf = FunctionRef<std::uint64_t(int id)>;

// Gives a text sibling to each field with a type from a schema that has misfits which no window has foreseen.
// Returns `current` if there is none, or else its next revision.
Columns with_text_siblings(const Columns& current, MisfitsOf stored);

// Sets Column::lacks_values wherever a column has more misfits than its last successor, in a new window or in
// the table, or would take the successor's text for base64. Returns whether that is news.
bool mark_lacking_columns(std::vector<Column>& siblings, MisfitsOf in_window, MisfitsOf stored);

// Returns the revisions whose objects may lack values that `tree` takes from their payloads, and so must be
// rewritten. A new field adds none, because older payloads do not have it.
struct RevisionRange {
  int from = 0, before = 0;
};
std::vector<RevisionRange> unfilled_revisions(const Columns& tree);

// An object of a revision below `before` must also be rewritten if it has misfits of the column `id`, because
// that or a text sibling may hold them by now. The id of `_misfits` stands for the values without a column.
struct Refill {
  int id = 0, before = 0;
};
std::vector<Refill> refills_of(const Columns& tree);

}  // namespace queen::lake
