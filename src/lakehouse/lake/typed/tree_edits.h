// The steps that inference, writers' schemas and declarations share when they change a tree.
//
// A column and its successors form a *chain* among their siblings. Its first column has the name that queries
// use, and its last has the type that will take that name.
#pragma once

#include <map>
#include <span>
#include <string>
#include <vector>

#include "lake/columns.h"

namespace queen::lake {

// Stands for a message's key among the keys of its payload. It is not UTF-8, so no payload has it.
inline constexpr std::string_view kMessageKey = "\xFF";

// Converts between a key of an object and the pointer of its automatic column.
std::string pointer_to(std::string_view key);
std::string key_of(const Column& field);

// Returns a name for `key` that differs from those of `siblings`, and that every query engine can read.
std::string name_for(std::string_view key, std::span<const Column> siblings, bool at_top,
                     std::string_view suffix = "");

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
// Returns the position of a chain's first column for each pointer and alias. If an automatic and a declared
// column have the same pointer, it is that of the automatic one.
using ChainsByPointer = std::map<std::string, std::size_t, std::less<>>;
ChainsByPointer chains_by_pointer(std::span<const Column> siblings);

// Gives `column` and its fields new ids, as columns that begin with the revision of `tree`.
void give_new_ids(Column& column, Columns& tree);
// Appends `successor`, which has its ids, to the chain that begins with `siblings[first]`.
void add_successor(std::vector<Column>& siblings, std::size_t first, Column successor, bool at_top);
// Removes the columns with these ids, and their successors.
void remove_chains(std::vector<Column>& siblings, std::vector<int> ids);

// Makes the automatic columns of `tree` agree with its overrides.
void apply_overrides(Columns& tree);

// Returns whether the two differ in nothing but their revision and their last id.
bool is_same_tree(const Columns& one, const Columns& other);

}  // namespace queen::lake
