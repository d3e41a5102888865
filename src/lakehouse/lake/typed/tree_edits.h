// The steps that inference, writers' schemas and declarations share when they change a tree.
//
// A column and its successors form a *chain* among their siblings. Its first column has the name that queries
// use, and its last has the type that will take that name.
#pragma once

#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "base/function_ref.h"
#include "lake/columns.h"
#include "lake/names.h"

namespace queen::lake {

// Stands for a message's key among the keys of its payload. It is not UTF-8, so no payload has it.
inline constexpr std::string_view kMessageKey = "\xFF";

// Converts between a key of an object and the pointer of its automatic column.
std::string pointer_to(std::string_view key);
std::string key_of(const Column& field);

// Returns the name for a new column of `key` in a tree with these rules.
std::string name_for_key(std::string_view key, std::span<const Column> siblings, bool at_top,
                         TreeRules rules);

// Returns `column`, or what its lists and maps finally hold.
template <class SomeColumn>
SomeColumn& innermost(SomeColumn& column) {
  const bool repeats = column.type == ColumnType::list || column.type == ColumnType::map;
  return repeats ? innermost(column.fields.back()) : column;
}

// Returns the position of the last column in the chain that goes through `siblings[index]`.
std::size_t chain_end(std::span<const Column> siblings, std::size_t index);
// Calls `visit(column)` for `siblings[first]` and each of its successors.
template <class Visit>
void each_in_chain(std::vector<Column>& siblings, std::size_t first, const Visit& visit) {
  int id = siblings[first].id;
  visit(siblings[first]);
  for (Column& sibling : std::span(siblings).subspan(first + 1)) {
    if (sibling.replaces != id) continue;
    id = sibling.id;
    visit(sibling);
  }
}
// Returns the position of a chain's first column for each pointer, alias and new name. If an automatic and a
// declared column have the same pointer, it is that of the automatic one.
using ChainsByPointer = std::map<std::string, std::size_t, std::less<>>;
ChainsByPointer chains_by_pointer(std::span<const Column> siblings);

// Returns the last automatic column of `siblings` that has this pointer or alias, or null.
const Column* automatic_column_for(std::span<const Column> siblings, std::string_view pointer);
bool has_types_from_schemas(std::span<const Column> columns);

// Returns the position of the text sibling of the automatic column `field`, if it has one.
std::optional<std::size_t> text_sibling_of(std::span<const Column> siblings, const Column& field);
// Removes the text siblings of the fields that are gone, or whose type an operator has chosen.
void remove_idle_text_siblings(std::vector<Column>& siblings);

// Notes that values may fit now which were misfits when older objects were written.
void refill_misfits(Columns& tree);

// Sets Columns::former_names_before if `tree` lacks a guessed field of `former`.
void note_former_names(Columns& tree, const Columns& former);

// Gives `column` and its fields new ids, as columns that begin with the revision of `tree`.
void give_new_ids(Column& column, Columns& tree);
// Appends `successor`, which has its ids, to the chain that begins with `siblings[first]`.
void add_successor(std::vector<Column>& siblings, std::size_t first, Column successor, bool at_top);
// Adds a text sibling for the field at `first` in `siblings`, which are those of `tree` or of a struct in it.
void add_text_sibling(Columns& tree, std::vector<Column>& siblings, std::size_t first, ValueKinds held);
// Gives a text sibling to each automatic field that has none, if `needs_one` is true of its last successor or
// of what the lists and maps of that hold.
void add_text_siblings(Columns& tree, std::vector<Column>& siblings,
                       FunctionRef<bool(const Column&)> needs_one);
// Removes the columns with these ids, and their successors.
void remove_chains(std::vector<Column>& siblings, std::vector<int> ids);

// Gives each successor that is filled the place of its column. Returns whether there was any.
bool promote_in(std::vector<Column>& fields, FunctionRef<bool(const Column&)> is_filled);
// Removes the leaves with these ids, and the columns that are then empty. A column and its successors go only
// together.
void remove_leaves(std::vector<Column>& siblings, const std::set<int>& ids);

// Below a list or a map that is directly in another, PyIceberg finds a field by its name and not by its id.
// So no name may change there, not even by a promotion. If `tree` has such a change since `current`, this
// undoes it, and gives the field around those lists a successor that has the final names.
void replace_instead_of_renaming(Columns& tree, const Columns& current);

// Returns the declared types of `tree` with the paths that their columns have now. A schema may have renamed
// a field since, and given its name to another.
std::vector<Column> types_at_present_paths(const Columns& tree);

// Returns whether `tree` is valid, and stays so when its successors take their places. One that never could
// would hide a name for good.
bool fits_once_promoted(Columns tree);

// Makes the automatic columns of `tree` agree with its overrides.
void apply_overrides(Columns& tree);

// Returns whether the two differ in nothing but their revision and their last id.
bool is_same_tree(const Columns& one, const Columns& other);

}  // namespace queen::lake
