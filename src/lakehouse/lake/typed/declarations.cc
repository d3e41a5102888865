#include "lake/declarations.h"

#include <algorithm>

#include "lake/successors.h"
#include "lake/typed/tree_edits.h"

namespace queen::lake {
namespace {

// Returns whether `have` can become `wanted` and keep its id.
bool can_become(const Column& have, const Column& wanted) {
  if (have.is_leaf() || wanted.is_leaf()) return can_promote(have, wanted);
  if (have.inferred || have.type != wanted.type) return false;
  return have.type == ColumnType::structure || can_become(have.fields.back(), wanted.fields.back());
}

// For each declared column, the position of the chain that stands for it among its siblings, if there is one.
using Matches = std::vector<std::optional<std::size_t>>;

// A column is recognized by its pointer, or else by its name.
Matches match_declared(std::span<const Column> siblings, std::span<const Column> declared) {
  using Rule = bool (*)(const Column& first, const Column& last, const Column& wanted);
  constexpr Rule kRules[] = {
      [](auto& first, auto&, auto& wanted) {
        return first.pointer == wanted.pointer && first.name == wanted.name;
      },
      [](auto& first, auto& last, auto& wanted) {
        const bool same_type = !last.inferred || type_name(last) == type_name(wanted);
        return first.pointer == wanted.pointer && same_type && can_become(last, wanted);
      },
      [](auto& first, auto& last, auto& wanted) {
        return first.name == wanted.name && !first.inferred && &first == &last && can_become(last, wanted);
      }};

  std::vector<std::pair<std::size_t, std::size_t>> unclaimed;  // the first and last column of each chain
  for (std::size_t i = 0; i < siblings.size(); ++i)
    if (siblings[i].replaces == 0 && !siblings[i].is_text_sibling())
      unclaimed.emplace_back(i, chain_end(siblings, i));

  Matches matches(declared.size());
  for (const Rule rule : kRules) {
    for (std::size_t i = 0; i < declared.size(); ++i) {
      if (matches[i]) continue;
      const auto chain = std::ranges::find_if(unclaimed, [&](const auto& ends) {
        return rule(siblings[ends.first], siblings[ends.second], declared[i]);
      });
      if (chain == unclaimed.end()) continue;
      matches[i] = chain->first;
      unclaimed.erase(chain);
    }
  }
  return matches;
}

class Declaration {
 public:
  explicit Declaration(Columns& tree) : tree_(tree) {}

  // Removes the top-level columns that the operator has dropped or ignored, before a new declaration can take
  // over their ids, and so their old values. One that is declared again for the same values stays.
  void remove_dropped(const Declarations& wanted, std::span<const int> dropped) {
    std::vector<int> removed;
    for (std::size_t i = 0; i < tree_.size(); ++i) {
      const Column& first = tree_[i];
      const bool is_ignored =
          first.inferred && std::ranges::count(wanted.overrides.ignored, first.pointer) > 0;
      if (first.replaces != 0 || !(is_ignored || std::ranges::count(dropped, first.id) > 0)) continue;

      const auto has_its_values = [&first](const Column& declared) {
        return declared.pointer == first.pointer && can_become(first, declared);
      };
      if (chain_end(tree_, i) == i && std::ranges::any_of(wanted.columns, has_its_values)) continue;
      removed.push_back(first.id);
      release(first.pointer);
    }
    remove_chains(tree_, std::move(removed));
  }

  void declare(std::vector<Column>& siblings, std::span<const Column> declared, bool at_top) {
    const Matches matches = match_declared(siblings, declared);
    std::vector<int> dropped;
    for (std::size_t i = 0; i < siblings.size(); ++i) {
      const bool is_declared = siblings[i].replaces == 0 && !siblings[chain_end(siblings, i)].inferred;
      if (is_declared && std::ranges::count(matches, i) == 0) dropped.push_back(siblings[i].id);
    }

    for (std::size_t i = 0; i < declared.size(); ++i) {
      if (matches[i]) {
        change(siblings, *matches[i], declared[i], at_top);
      } else {
        give_new_ids(siblings.emplace_back(declared[i]), tree_);
        fill_older_objects();
      }
    }

    for (const Column& column : siblings)
      if (at_top && std::ranges::count(dropped, column.id) > 0) release(column.pointer);
    remove_chains(siblings, std::move(dropped));
    if (at_top) yield_names(siblings, declared);
  }

  void fill_older_objects() { tree_.fill_before = tree_.revision; }

  // Unless it is ignored, the path gets an automatic column with its next value. Older objects cannot be
  // filled before that. If too many paths wait, the oldest is left to a compaction.
  void release(const std::string& path) {
    constexpr std::size_t kReleasedMax = 64;
    std::vector<std::string>& released = tree_.released;
    const bool is_listed =
        std::ranges::count(tree_.overrides.ignored, path) + std::ranges::count(released, path) > 0;
    if (!tree_.automatic || is_listed || path.size() > kPointerBytesMax) return;

    if (released.size() >= kReleasedMax) released.erase(released.begin());
    released.push_back(path);
  }

 private:
  void change(std::vector<Column>& siblings, std::size_t first, const Column& wanted, bool at_top) {
    siblings[first].name = wanted.name;
    Column& last = siblings[chain_end(siblings, first)];
    if (can_become(last, wanted)) return change_in_place(last, wanted);

    Column successor = wanted;
    give_new_ids(successor, tree_);
    const std::vector<std::string> names = names_of_field(last);
    add_successor(siblings, first, std::move(successor), at_top);
    siblings.back().renamed_to = names;
  }

  // Returns `renamed_to` for a declared column that takes the place of `column`, and must read the same keys.
  std::vector<std::string> names_of_field(const Column& column) const {
    if (!column.inferred || column.inferred->aliases.empty() || tree_.rules == TreeRules::v1)
      return column.renamed_to;
    std::vector<std::string> names = column.inferred->aliases;
    names.resize(std::min(names.size(), kAliasesMax - 1));
    names.push_back(column.pointer);
    return names;
  }

  void change_in_place(Column& column, const Column& wanted) {
    const auto source = [](const Column& one) {
      return std::tie(one.pointer, one.type, one.precision, one.unit);
    };
    if (source(column) != source(wanted)) fill_older_objects();
    column.renamed_to = names_of_field(column);
    if (column.pointer != wanted.pointer) {
      column.renamed_to.clear();
      column.handovers.clear();
    }
    column.pointer = wanted.pointer;
    column.type = wanted.type;
    column.precision = wanted.precision;
    column.unit = wanted.unit;
    column.inferred.reset();

    if (column.type == ColumnType::structure) {
      declare(column.fields, wanted.fields, false);
    } else if (!column.is_leaf()) {
      change_in_place(column.fields.back(), wanted.fields.back());
    }
  }

  // Renames the automatic columns whose names an operator has given to others.
  static void yield_names(std::vector<Column>& siblings, std::span<const Column> declared) {
    for (std::size_t i = 0; i < siblings.size(); ++i) {
      Column& column = siblings[i];
      const bool is_brokers = column.replaces != 0 || siblings[chain_end(siblings, i)].inferred;
      if (is_brokers && name_for(column.name, declared, true) != name_for(column.name, {}, true))
        column.name = name_for(column.name, siblings, true);
    }
  }

  Columns& tree_;
};

std::vector<Column> declared_among(std::span<const Column> siblings) {
  std::vector<Column> declared;
  for (std::size_t i = 0; i < siblings.size(); ++i) {
    const Column& last = siblings[siblings[i].id != 0 ? chain_end(siblings, i) : i];
    if (siblings[i].replaces != 0 || last.inferred) continue;
    declared.push_back({.name = siblings[i].name,
                        .pointer = last.pointer,
                        .type = last.type,
                        .precision = last.precision,
                        .scale = last.scale,
                        .unit = last.unit,
                        .fields = declared_among(last.fields)});
  }
  return declared;
}

}  // namespace

Status validate_declarations(const Declarations& declarations) {
  Columns tree = next_tree({});
  for (const Column& column : declarations.columns) give_new_ids(tree.emplace_back(column), tree);
  tree.overrides = declarations.overrides;
  return validate_columns(tree);
}

Result<Columns> declare_columns(const Columns& current, const Declarations& declarations, bool automatic,
                                std::span<const int> dropped) {
  if (current == Columns() && declarations == Declarations() && !automatic) return current;

  Columns next = next_tree(current);
  next.automatic = automatic;
  next.overrides = declarations.overrides;

  // Older payloads may have the keys that get a column only from now on.
  Declaration declaration(next);
  if (automatic && !current.automatic) declaration.fill_older_objects();
  for (const std::string& path : current.overrides.ignored) declaration.release(path);

  declaration.remove_dropped(declarations, dropped);
  declaration.declare(next, declarations.columns, true);
  apply_overrides(next);
  replace_instead_of_renaming(next, current);
  if (is_same_tree(next, current)) return current;
  note_former_names(next, current);
  // A hidden column may be waiting for the room that a dropped successor leaves. A refill brings its census.
  if (room_for_successors(current) == 0 && room_for_successors(next) > 0) refill_misfits(next);
  if (auto valid = validate_columns(next); !valid) return std::move(valid).error();
  return next;
}

Declarations declarations_of(const Columns& columns) {
  return {.columns = declared_among(columns),
          .overrides = {columns.overrides.ignored, types_at_present_paths(columns)}};
}

}  // namespace queen::lake
