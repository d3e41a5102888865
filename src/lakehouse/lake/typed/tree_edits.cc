#include "lake/typed/tree_edits.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "base/strings.h"
#include "json/pointer.h"

namespace queen::lake {
namespace {

bool has_same_type(const Column& one, const Column& other) {
  return type_name(one) == type_name(other) && one.unit == other.unit;
}

class OverrideWalk {
 public:
  explicit OverrideWalk(Columns& tree)
      : tree_(tree), ignored_(tree.overrides.ignored.begin(), tree.overrides.ignored.end()) {
    for (const Column& type : tree.overrides.types) types_[type.pointer] = &type;
  }

  void remove_ignored(std::vector<Column>& fields, const std::string& path) {
    std::vector<int> removed;
    const auto is_ignored = [&](const std::string& pointer) { return ignored_.contains(path + pointer); };
    for (Column& field : fields) {
      if (!field.inferred) continue;
      std::erase_if(field.inferred->aliases, is_ignored);
      if (!remains(field, path + field.pointer)) removed.push_back(field.id);
    }
    remove_chains(fields, std::move(removed));
  }

  void set_types(std::vector<Column>& fields, const std::string& path) {
    for (std::size_t first = 0; first < fields.size(); ++first) {
      if (fields[first].replaces != 0) continue;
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
      const Column& type = *declared->second;
      if (has_same_type(column, type)) {
        column.inferred->source = TypeSource::declaration;
        return std::nullopt;
      }
      Column leaf = type;
      leaf.name = column.name;
      leaf.pointer = column.pointer;
      leaf.replaces = column.replaces;
      leaf.inferred = column.inferred;
      leaf.inferred->source = TypeSource::declaration;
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
  std::map<std::string, const Column*, std::less<>> types_;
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

// Some engines fail on other characters, or on `id` beside `Id`.
std::string name_for(std::string_view key, std::span<const Column> siblings, bool at_top,
                     std::string_view suffix) {
  constexpr std::size_t kKeyBytesMax = 43;  // leaves room for the suffix and a number
  std::string base;
  for (const char c : key == kMessageKey ? "key" : key)
    if ((c & 0xC0) != 0x80) base += is_letter(c) || is_digit(c) ? c : '_';  // once for each UTF-8 character
  base.resize(std::min(base.size(), kKeyBytesMax));
  if (base.empty() || !is_letter(base.front())) base.insert(0, "f");
  base += suffix;

  // Only a sibling that begins alike can clash. Thousands may, so each costs one comparison.
  std::vector<bool> taken(siblings.size() + 3);  // by number; 1 stands for `base` alone
  const auto same_letter = [](char one, char other) { return (one | 0x20) == (other | 0x20); };
  for (const Column& sibling : siblings) {
    if (std::ranges::mismatch(base, sibling.name, same_letter).in1 != base.end()) continue;
    const std::string_view rest = std::string_view(sibling.name).substr(base.size());
    const auto number = rest.starts_with('_') ? to_number<std::size_t>(rest.substr(1)) : std::nullopt;
    if (rest.empty()) taken[1] = true;
    if (number && *number > 1 && *number < taken.size()) taken[*number] = true;
  }

  if (!taken[1] && !(at_top && is_reserved_name(base))) return base;
  return fmt::format("{}_{}", base, std::find(taken.begin() + 2, taken.end(), false) - taken.begin());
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
    if (column.replaces != 0) continue;
    if (!column.inferred) {
      chains.try_emplace(column.pointer, i);
      continue;
    }
    chains[column.pointer] = i;
    for (const std::string& alias : column.inferred->aliases) chains.try_emplace(alias, i);
  }
  return chains;
}

void give_new_ids(Column& column, Columns& tree) {
  column.id = ++tree.last_id;
  column.since = tree.revision;
  for (Column& field : column.fields) give_new_ids(field, tree);
}

void add_successor(std::vector<Column>& siblings, std::size_t first, Column successor, bool at_top) {
  const Column& last = siblings[chain_end(siblings, first)];
  const std::string type = type_name(successor);
  successor.name = name_for(siblings[first].name, siblings, at_top, "__" + type.substr(0, type.find('(')));
  successor.pointer = last.pointer;
  successor.replaces = last.id;
  if (successor.inferred && last.inferred) {
    successor.inferred->aliases = last.inferred->aliases;
    successor.inferred->tag = last.inferred->tag;
  }
  siblings.push_back(std::move(successor));
}

void remove_chains(std::vector<Column>& siblings, std::vector<int> ids) {
  const auto is_listed = [&ids](int id) { return std::ranges::count(ids, id) > 0; };
  for (const Column& column : siblings)
    if (is_listed(column.replaces)) ids.push_back(column.id);
  std::erase_if(siblings, [&](const Column& column) { return is_listed(column.id); });
}

void apply_overrides(Columns& tree) {
  OverrideWalk walk(tree);
  if (!tree.overrides.ignored.empty()) walk.remove_ignored(tree, "");
  if (!tree.overrides.types.empty()) walk.set_types(tree, "");
}

bool is_same_tree(const Columns& one, const Columns& other) {
  const auto settings = [](const Columns& tree) {
    return std::tie(tree.automatic, tree.fill_before, tree.released, tree.logical_types, tree.overrides);
  };
  return std::ranges::equal(one, other) && settings(one) == settings(other);
}

}  // namespace queen::lake
