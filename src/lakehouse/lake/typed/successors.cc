#include "lake/successors.h"

#include <algorithm>
#include <map>

#include "lake/typed/tree_edits.h"

namespace queen::lake {
namespace {

// A column with a successor stays hidden until that takes its place.
bool show_filled_columns(std::vector<Column>& siblings, FunctionRef<bool(const Column&)> is_filled) {
  bool shown = false;
  for (std::size_t i = 0; i < siblings.size(); ++i) {
    Column& column = siblings[i];
    if (column.lacks_values && chain_end(siblings, i) == i && is_filled(column)) {
      column.lacks_values = false;
      shown = true;
    }
    shown = show_filled_columns(column.fields, is_filled) || shown;
  }
  return shown;
}

}  // namespace

Columns with_text_siblings(const Columns& current, MisfitsOf stored) {
  if (!current.automatic || current.rules == TreeRules::v1) return current;
  Columns next = next_tree(current);
  add_text_siblings(next, next, [&stored](const Column& column) {
    return column.has_type_from(TypeSource::schema) && stored(column.id) > 0;
  });
  return next.last_id != current.last_id && validate_columns(next) ? next : current;
}

Columns promote_successors(const Columns& current, FunctionRef<bool(const Column& successor)> is_filled) {
  Columns next = next_tree(current);
  const bool promoted = promote_in(next, is_filled);
  const bool shown = room_for_successors(current) > 0 && show_filled_columns(next, is_filled);
  if (!shown && !promoted) return current;

  remove_idle_text_siblings(next);
  note_former_names(next, current);
  return validate_columns(next) ? next : current;
}

bool has_successors(const Columns& tree) {
  bool found = false;
  each_column(tree, [&found](const Column& column) { found = found || column.replaces != 0; });
  return found;
}

std::size_t room_for_successors(const Columns& tree) {
  std::size_t waiting = 0;
  each_column(tree, [&waiting](const Column& column) { waiting += column.replaces != 0 ? 1 : 0; });
  return kSuccessorsMax - std::min(waiting, kSuccessorsMax);
}

int newest_successor_since(const Columns& tree) {
  int since = 0;
  each_column(tree, [&since](const Column& column) {
    if (column.replaces != 0) since = std::max(since, column.since);
  });
  return since;
}

bool has_unfilled_columns(const Columns& tree) {
  return newest_unfilled_since(tree) > 0;
}

int newest_unfilled_since(const Columns& tree) {
  int since = 0;
  Columns shown = tree;
  show_filled_columns(shown, [&since](const Column& column) {
    since = std::max(since, column.since);
    return true;
  });
  return since;
}

bool hide_new_columns(std::vector<Column>& siblings, int revision) {
  bool hidden = false;
  for (Column& column : siblings) {
    if (!column.inferred || (column.since > revision && (column.replaces != 0 || column.is_text_sibling())))
      continue;
    if (column.since > revision) column.lacks_values = true;
    hidden = column.since > revision || hide_new_columns(column.fields, revision) || hidden;
  }
  return hidden;
}

void hide_replaced_columns(std::vector<Column>& siblings, int revision) {
  for (Column& column : siblings) {
    if (column.since > revision && column.replaces != 0)
      std::ranges::find(siblings, column.replaces, &Column::id)->lacks_values = true;
    hide_replaced_columns(column.fields, revision);
  }
}

Columns without_leaves(const Columns& current, const std::set<int>& ids) {
  Columns next = next_tree(current);
  remove_leaves(next, ids);
  if (is_same_tree(next, current)) return current;
  next.purge_before = next.revision;
  return next;
}

Columns with_former_names_purged(const Columns& current) {
  if (current.former_names_before <= current.purge_before) return current;
  Columns next = next_tree(current);
  next.purge_before = next.former_names_before;
  return validate_columns(next) ? next : current;
}

bool mark_lacking_columns(std::vector<Column>& siblings, MisfitsOf in_window, MisfitsOf stored) {
  const auto count = [](const Column& column, MisfitsOf misfits_of) {
    std::uint64_t sum = 0;
    each_column({&column, 1}, [&](const Column& one) { sum += misfits_of(one.id); });
    return sum;
  };

  std::set<int> replaced;
  for (const Column& column : siblings) replaced.insert(column.replaces);

  bool marked = false;
  for (std::size_t i = 0; i < siblings.size(); ++i) {
    Column& column = siblings[i];
    marked = mark_lacking_columns(column.fields, in_window, stored) || marked;
    if (!replaced.contains(column.id) || !column.inferred || column.lacks_values) continue;

    // An operator's successor was not made for the stored misfits, and may have the same ones once it is
    // filled.
    const Column& last = siblings[chain_end(siblings, i)];
    const bool is_declared = !last.inferred || last.has_type_from(TypeSource::declaration);
    const bool misreads = !is_declared && innermost(column).inferred->needs_schema;
    column.lacks_values = misreads || count(column, in_window) > count(last, in_window) ||
                          (!is_declared && count(column, stored) > count(last, stored));
    marked = marked || column.lacks_values;
  }
  return marked;
}

std::vector<RevisionRange> unfilled_revisions(const Columns& tree) {
  std::map<int, int> since;
  each_column(tree, [&since](const Column& column) { since[column.id] = column.since; });

  std::vector<RevisionRange> ranges{{.from = 0, .before = tree.fill_before}};
  each_column(tree, [&](const Column& column) {
    if (column.replaces != 0) ranges.push_back({.from = since.at(column.replaces), .before = column.since});
  });
  return ranges;
}

std::vector<Refill> refills_of(const Columns& tree) {
  std::vector<Refill> refills;
  const auto add_for_text_siblings = [&refills](std::span<const Column> siblings) {
    if (std::ranges::none_of(siblings, &Column::is_text_sibling)) return;
    for (const Column& field : siblings)
      if (const auto text = text_sibling_of(siblings, field))
        each_column({&field, 1},
                    [&](const Column& one) { refills.push_back({one.id, siblings[*text].since}); });
  };

  add_for_text_siblings(tree);
  each_column(tree, [&](const Column& column) {
    if (column.lacks_values) refills.push_back({kMisfitsFieldId, column.since});
    if (tree.refill_before > column.since) refills.push_back({column.id, tree.refill_before});
    add_for_text_siblings(column.fields);
  });
  return refills;
}

}  // namespace queen::lake
