#include "lake/typed/tree_edits.h"

#include <algorithm>
#include <ranges>
#include <set>

#include "json/pointer.h"

namespace queen::lake {
namespace {

bool has_same_type(const Column& one, const Column& other) {
  return type_name(one) == type_name(other) && one.unit == other.unit;
}

bool changes_a_name(std::span<const Column> fields, std::span<const Column> former) {
  return std::ranges::any_of(fields, [former](const Column& field) {
    const auto was = std::ranges::find(former, field.id, &Column::id);
    if (was == former.end()) return field.replaces != 0;
    return was->name != field.name || changes_a_name(field.fields, was->fields);
  });
}

void replace_renamed(std::vector<Column>& siblings, std::span<const Column> former, Columns& tree,
                     bool at_top) {
  for (std::size_t i = 0, end = siblings.size(); i < end; ++i) {
    Column& column = siblings[i];
    if (column.is_leaf() || !column.inferred || chain_end(siblings, i) != i) continue;
    const auto was = std::ranges::find(former, column.id, &Column::id);
    if (was == former.end()) continue;

    Column& inner = innermost(column);
    if (&inner == &column || &inner == &column.fields.back()) {
      replace_renamed(inner.fields, innermost(*was).fields, tree, false);
    } else if (changes_a_name(column.fields, was->fields)) {
      Column successor = column;
      while (promote_in(successor.fields, [](const Column&) { return true; }))
        remove_idle_text_siblings(successor.fields);
      give_new_ids(successor, tree);
      column.fields = was->fields;

      std::size_t first = i;
      while (siblings[first].replaces != 0)
        first = std::ranges::find(siblings, siblings[first].replaces, &Column::id) - siblings.begin();
      add_successor(siblings, first, std::move(successor), at_top);
    }
  }
}

class OverrideWalk {
 public:
  explicit OverrideWalk(Columns& tree)
      : tree_(tree), ignored_(tree.overrides.ignored.begin(), tree.overrides.ignored.end()) {
    for (const Column& type : types_at_present_paths(tree)) types_[type.pointer] = type;
  }

  void remove_ignored(std::vector<Column>& fields, const std::string& path) {
    std::vector<int> removed;
    for (Column& field : fields) {
      if (!field.inferred) continue;
      // A key that the field has handed over names another field by now.
      std::erase_if(field.inferred->aliases, [&](const std::string& alias) {
        const auto gives_it = [&alias](const Handover& one) { return one.pointer == alias && !one.is_taker; };
        return ignored_.contains(path + alias) && std::ranges::none_of(field.handovers, gives_it);
      });
      if (!remains(field, path + field.pointer)) removed.push_back(field.id);
    }
    remove_chains(fields, std::move(removed));
  }

  void set_types(std::vector<Column>& fields, const std::string& path) {
    for (std::size_t first = 0; first < fields.size(); ++first) {
      if (fields[first].replaces != 0 || fields[first].is_text_sibling()) continue;
      Column& last = fields[chain_end(fields, first)];
      auto retyped = last.inferred ? with_declared_type(last, path + last.pointer) : std::nullopt;
      if (!retyped) continue;

      give_new_ids(*retyped, tree_);
      if (last.since == tree_.revision) {
        last = *std::move(retyped);  // no object has the column yet
      } else {
        add_successor(fields, first, *std::move(retyped), path.empty());
      }
    }
  }

 private:
  // Returns false if `column` is ignored, or nothing is left in it.
  bool remains(Column& column, const std::string& path) {
    if (ignored_.contains(path)) return false;
    if (column.is_leaf()) return true;
    if (column.type != ColumnType::structure) return remains(column.fields.back(), path + "/*");
    remove_ignored(column.fields, path);
    return !column.fields.empty();
  }

  // Returns what must replace `column`, if it or its contents are to have another type. The fields of a
  // struct are changed in place.
  std::optional<Column> with_declared_type(Column& column, const std::string& path) {
    if (const auto declared = types_.find(path); declared != types_.end()) {
      const Column& type = declared->second;
      if (has_same_type(column, type)) {
        if (!column.has_type_from(TypeSource::declaration)) refill_misfits(tree_);
        column.inferred->source = TypeSource::declaration;
        column.inferred->needs_schema = false;
        return std::nullopt;
      }
      Column leaf = type;
      leaf.name = column.name;
      leaf.pointer = column.pointer;
      leaf.replaces = column.replaces;
      leaf.handovers = column.handovers;
      leaf.inferred = column.inferred;
      leaf.inferred->source = TypeSource::declaration;
      leaf.inferred->needs_schema = false;
      return leaf;
    }

    if (column.type == ColumnType::structure) set_types(column.fields, path);
    if (column.type != ColumnType::list && column.type != ColumnType::map) return std::nullopt;
    auto contents = with_declared_type(column.fields.back(), path + "/*");
    if (!contents) return std::nullopt;
    Column copy = column;
    copy.fields.back() = *std::move(contents);
    return copy;
  }

  Columns& tree_;
  const std::set<std::string, std::less<>> ignored_;
  std::map<std::string, Column, std::less<>> types_;
};

}  // namespace

std::string pointer_to(std::string_view key) {
  if (key == kMessageKey) return std::string(kKeyPointer);
  std::string pointer = "/";
  for (const char c : key) pointer += c == '~' ? "~0" : c == '/' ? "~1" : std::string(1, c);
  return pointer;
}

std::string key_of(const Column& field) {
  if (field.pointer == kKeyPointer) return std::string(kMessageKey);
  return parse_json_pointer(field.pointer).value().at(0);
}

std::string name_for_key(std::string_view key, std::span<const Column> siblings, bool at_top,
                         TreeRules rules) {
  if (key == kMessageKey) return name_for("key", siblings, at_top);
  if (rules != TreeRules::v1) return name_for(key, siblings, at_top);

  std::string ascii;
  for (const char c : key)
    if ((c & 0xC0) != 0x80) ascii += (c & 0x80) == 0 ? c : '_';  // once for each UTF-8 character
  return name_for(ascii, siblings, at_top);
}

// A successor always comes after the column that it replaces.
std::size_t chain_end(std::span<const Column> siblings, std::size_t index) {
  for (std::size_t next = index + 1; next < siblings.size(); ++next)
    if (siblings[next].replaces == siblings[index].id) index = next;
  return index;
}

ChainsByPointer chains_by_pointer(std::span<const Column> siblings) {
  ChainsByPointer chains;
  for (std::size_t i = 0; i < siblings.size(); ++i) {
    const Column& column = siblings[i];
    if (column.replaces != 0 || column.is_text_sibling()) continue;
    if (!column.inferred) {
      chains.try_emplace(column.pointer, i);
      for (const std::string& pointer : column.renamed_to) chains.try_emplace(pointer, i);
      continue;
    }
    chains[column.pointer] = i;
    for (const std::string& alias : column.inferred->aliases) chains.try_emplace(alias, i);
  }
  return chains;
}

const Column* automatic_column_for(std::span<const Column> siblings, std::string_view pointer) {
  for (const Column& column : std::views::reverse(siblings))
    if (column.inferred && !column.is_text_sibling() &&
        (column.pointer == pointer || std::ranges::contains(column.inferred->aliases, pointer)))
      return &column;
  return nullptr;
}

bool has_types_from_schemas(std::span<const Column> columns) {
  return std::ranges::any_of(columns, [](const Column& column) {
    return column.has_type_from(TypeSource::schema) || has_types_from_schemas(column.fields);
  });
}

std::optional<std::size_t> text_sibling_of(std::span<const Column> siblings, const Column& field) {
  if (!field.inferred || field.is_text_sibling()) return std::nullopt;
  const auto found = std::ranges::find_if(siblings, [&field](const Column& sibling) {
    return sibling.is_text_sibling() && sibling.pointer == field.pointer;
  });
  return found != siblings.end() ? std::optional<std::size_t>(found - siblings.begin()) : std::nullopt;
}

void remove_idle_text_siblings(std::vector<Column>& siblings) {
  for (Column& column : siblings) remove_idle_text_siblings(column.fields);
  if (std::ranges::none_of(siblings, &Column::is_text_sibling)) return;

  std::set<int> used;
  for (const Column& column : siblings) {
    if (column.replaces != 0 || column.has_type_from(TypeSource::declaration)) continue;
    if (const auto text = text_sibling_of(siblings, column)) used.insert(siblings[*text].id);
  }
  std::erase_if(siblings,
                [&used](const Column& one) { return one.is_text_sibling() && !used.contains(one.id); });
}

// A tree of the first rules cannot store this, and is refilled when it gets the second.
void refill_misfits(Columns& tree) {
  if (tree.rules != TreeRules::v1) tree.refill_before = tree.revision;
}

void note_former_names(Columns& tree, const Columns& former) {
  if (tree.rules == TreeRules::v1) return;
  std::set<std::string> present;
  for (ColumnPath& path : paths_of(tree)) present.insert(std::move(path.pointer));

  for (const ColumnPath& path : paths_of(former))
    if (path.column->has_type_from(TypeSource::values) && !present.contains(path.pointer))
      tree.former_names_before = tree.revision;
}

void give_new_ids(Column& column, Columns& tree) {
  column.id = ++tree.last_id;
  column.lacks_values = false;
  column.since = tree.revision;
  for (Column& field : column.fields) give_new_ids(field, tree);
}

void add_successor(std::vector<Column>& siblings, std::size_t first, Column successor, bool at_top) {
  const Column& last = siblings[chain_end(siblings, first)];
  successor.name = name_for(siblings[first].name, siblings, at_top, suffix_for(successor));
  successor.pointer = last.pointer;
  successor.replaces = last.id;
  successor.renamed_to = last.renamed_to;
  successor.handovers = last.handovers;
  if (successor.inferred && last.inferred) {
    successor.inferred->aliases = last.inferred->aliases;
    successor.inferred->tag = last.inferred->tag;
    successor.inferred->narrowest = last.inferred->narrowest;
  }
  siblings.push_back(std::move(successor));
}

void add_text_sibling(Columns& tree, std::vector<Column>& siblings, std::size_t first, ValueKinds held) {
  Column text{.name = "",
              .pointer = siblings[first].pointer,
              .inferred = Inferred{.held = held, .is_text_sibling = true}};
  text.name = name_for(siblings[first].name, siblings, &siblings == &tree, suffix_for(text));
  give_new_ids(siblings.emplace_back(std::move(text)), tree);
}

void add_text_siblings(Columns& tree, std::vector<Column>& siblings,
                       FunctionRef<bool(const Column&)> needs_one) {
  for (std::size_t first = 0, end = siblings.size(); first < end; ++first) {
    if (siblings[first].replaces != 0 || siblings[first].is_text_sibling()) continue;
    Column& last = siblings[chain_end(siblings, first)];
    if (!last.inferred) continue;

    Column& inner = innermost(last);
    add_text_siblings(tree, inner.fields, needs_one);
    bool is_needed = needs_one(inner);
    for (const Column* around = &last; around != &inner; around = &around->fields.back())
      is_needed = is_needed || needs_one(*around);

    const bool may_have_one = !inner.has_type_from(TypeSource::declaration) && last.pointer != kKeyPointer;
    if (is_needed && may_have_one && !text_sibling_of(siblings, last))
      add_text_sibling(tree, siblings, first, ValueKinds::of({ValueKind::text}));
  }
}

void remove_chains(std::vector<Column>& siblings, std::vector<int> ids) {
  const auto is_listed = [&ids](int id) { return std::ranges::count(ids, id) > 0; };
  for (const Column& column : siblings)
    if (is_listed(column.replaces)) ids.push_back(column.id);
  std::erase_if(siblings, [&](const Column& column) { return is_listed(column.id); });
}

bool promote_in(std::vector<Column>& fields, FunctionRef<bool(const Column&)> is_filled) {
  bool promoted = false;
  for (std::size_t i = 0; i < fields.size();) {
    Column& successor = fields[i];
    const auto former = std::ranges::find(fields, successor.replaces, &Column::id);
    if (successor.replaces == 0 || former->replaces != 0 || !is_filled(successor)) {
      ++i;
      continue;
    }

    successor.name = former->name;
    successor.replaces = 0;
    *former = std::move(successor);
    fields.erase(fields.begin() + static_cast<std::ptrdiff_t>(i));
    promoted = true;
  }

  for (Column& field : fields) promoted = promote_in(field.fields, is_filled) || promoted;
  return promoted;
}

void remove_leaves(std::vector<Column>& siblings, const std::set<int>& ids) {
  std::set<int> emptied;
  for (Column& column : siblings) {
    Column& inner = innermost(column);
    std::vector<Column> fields = inner.fields;
    remove_leaves(fields, ids);
    if (inner.is_leaf() ? ids.contains(inner.id) : fields.empty()) emptied.insert(column.id);
    if (!fields.empty()) inner.fields = std::move(fields);
  }

  std::vector<int> chains;
  for (std::size_t i = 0; i < siblings.size(); ++i) {
    if (siblings[i].replaces != 0 || !emptied.contains(siblings[i].id)) continue;
    if (emptied.contains(siblings[chain_end(siblings, i)].id)) chains.push_back(siblings[i].id);
  }
  remove_chains(siblings, std::move(chains));
  remove_idle_text_siblings(siblings);
}

void replace_instead_of_renaming(Columns& tree, const Columns& current) {
  if (tree.rules != TreeRules::v1) replace_renamed(tree, current, tree, true);
}

std::vector<Column> types_at_present_paths(const Columns& tree) {
  std::vector<Column> types = tree.overrides.types;
  if (types.empty() || tree.rules == TreeRules::v1) return types;

  const std::vector<ColumnPath> paths = paths_of(tree);
  const auto move = [&](Column& type, const std::string& from, const std::string& to) {
    if (!(type.pointer + "/").starts_with(from + "/")) return;
    const std::string present = to + type.pointer.substr(from.size());
    const auto has_got_it = [&](const ColumnPath& path) {
      return path.pointer == present && path.column->has_type_from(TypeSource::declaration) &&
             has_same_type(*path.column, type);
    };
    if (std::ranges::any_of(paths, has_got_it) && !std::ranges::contains(types, present, &Column::pointer))
      type.pointer = present;
  };

  for (const ColumnPath& path : paths) {
    if (!path.column->inferred || path.column->inferred->aliases.empty()) continue;
    const std::string around = path.pointer.substr(0, path.pointer.size() - path.column->pointer.size());
    for (const std::string& alias : path.column->inferred->aliases)
      for (Column& type : types) move(type, around + alias, path.pointer);
  }
  return types;
}

bool fits_once_promoted(Columns tree) {
  if (!validate_columns(tree)) return false;
  return !promote_in(tree, [](const Column&) { return true; }) || validate_columns(tree).has_value();
}

void apply_overrides(Columns& tree) {
  OverrideWalk walk(tree);
  if (!tree.overrides.ignored.empty()) walk.remove_ignored(tree, "");
  if (!tree.overrides.types.empty()) walk.set_types(tree, "");
  remove_idle_text_siblings(tree);
}

bool is_same_tree(const Columns& one, const Columns& other) {
  const auto settings = [](const Columns& tree) {
    return std::tie(tree.automatic, tree.fill_before, tree.refill_before, tree.purge_before,
                    tree.former_names_before, tree.omitted_keys, tree.rules, tree.released,
                    tree.logical_types, tree.overrides);
  };
  return std::ranges::equal(one, other) && settings(one) == settings(other);
}

}  // namespace queen::lake
