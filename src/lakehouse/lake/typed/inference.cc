#include "lake/inference.h"

#include <algorithm>
#include <ranges>
#include <set>
#include <utility>

#include "base/strings.h"
#include "lake/omitted_keys.h"
#include "lake/successors.h"
#include "lake/typed/conversion.h"
#include "lake/typed/map_rule.h"
#include "lake/typed/tree_edits.h"
#include "lake/writer_schema.h"

namespace queen::lake {
namespace {

// The share of the values that a column's type must hold: a new one, and a successor.
constexpr std::uint64_t kMostPercent = 90, kAllPercent = 100;
constexpr std::uint64_t kRowsPerFrequentValue = 100;

std::uint64_t frequent_values_min(std::uint64_t rows) {
  return std::max<std::uint64_t>(rows / kRowsPerFrequentValue, 2);
}

Column column_of_type(ColumnType type) {
  return {.name = "",
          .pointer = "",
          .type = type,
          .precision = type == ColumnType::decimal ? kDecimalDigitsMax : 0};
}

ValueKinds kinds_held_by(ColumnType type) {
  return kinds_held_by(column_of_type(type));
}

// Returns the type for the values at a path that has no column yet: one that holds `percent` of them.
ColumnType first_type(const Shape& shape, std::uint64_t percent) {
  const auto most_are = [&](ValueKinds kinds) { return 100 * shape.count(kinds) >= percent * shape.count(); };
  if (most_are(kNumbers)) return number_type(shape.kinds() & kNumbers).value_or(ColumnType::string);
  if (most_are(kinds_held_by(ColumnType::structure)))
    return is_map(shape) ? ColumnType::map : ColumnType::structure;

  using enum ColumnType;
  if (most_are(kinds_held_by(timestamp))) return shape.kinds().has(ValueKind::instant) ? timestamp : date;
  for (const ColumnType type : {boolean, list, string})
    if (most_are(kinds_held_by(type))) return type;
  return json;
}

// Returns a shape with one value of each kind that the column and its fields have held.
Shape remembered_shape(const Column& column) {
  Shape shape;
  for (std::size_t kind = 0; kind < shape.counts.size(); ++kind)
    shape.counts[kind] = column.inferred->held.has(static_cast<ValueKind>(kind)) ? 1 : 0;
  if (column.inferred->narrowest != 0) shape.narrowest = static_cast<std::size_t>(column.inferred->narrowest);

  if (column.type == ColumnType::structure)
    for (const Column& field : column.fields) shape.members[key_of(field)].merge(remembered_shape(field));
  if (column.type == ColumnType::list)
    shape.elements = std::make_unique<Shape>(remembered_shape(column.fields.back()));
  if (column.type == ColumnType::map)
    shape.further_members = std::make_unique<Shape>(remembered_shape(column.fields.back()));
  return shape;
}

// Returns the values of a list's elements or of a map's entries.
Shape contents_of(const Shape& shape, ColumnType type) {
  if (type == ColumnType::map) return shape.all_members();
  Shape contents;
  if (shape.elements) contents.merge(*shape.elements);
  return contents;
}

// Counts the values that `column` cannot hold, except in the fields of a struct, which have their own
// columns.
std::uint64_t count_unheld(const Column& column, const Shape& shape) {
  if (column.inferred && column.inferred->needs_schema) return shape.count();
  const std::uint64_t own =
      column.has_type_from(TypeSource::values) ? shape.count() - shape.count(kinds_held_by(column)) : 0;
  if (column.is_leaf() || column.type == ColumnType::structure) return own;
  return own + count_unheld(column.fields.back(), contents_of(shape, column.type));
}

bool has_only_guessed_types(const Column& column) {
  return (!column.inferred || column.has_type_from(TypeSource::values)) &&
         std::ranges::all_of(column.fields, has_only_guessed_types);
}

// A column can have its type from a few values of another kind that came first. Returns the type of the
// others, if they are frequent in the whole table and the column's own are rare. No scalar type replaces
// another.
std::optional<ColumnType> prevailing_type(const Column& column, const Shape& shape,
                                          std::uint64_t table_rows) {
  const std::uint64_t held = shape.count(kinds_held_by(column));
  if (table_rows == 0 || !is_outnumbered(held, shape.count() - held, table_rows)) return std::nullopt;

  const ColumnType type = first_type(shape, kMostPercent);
  const bool changes_nesting = !column.is_leaf() || type >= ColumnType::structure;
  if (type == ColumnType::json || !changes_nesting || !has_only_guessed_types(column)) return std::nullopt;
  return type;
}

// Lists how many values each leaf with a guessed type has in `shape`, and its id. The count of a struct in a
// list is that of its elements.
void count_leaf_values(std::span<const Column> fields, const Shape& shape,
                       std::vector<std::pair<std::uint64_t, int>>& out) {
  static const Shape kAbsent;
  for (const Column& field : fields) {
    if (!field.has_type_from(TypeSource::values)) continue;
    const auto member = shape.members.find(key_of(field));
    if (member == shape.members.end() && shape.further_members) continue;  // its values were not counted

    Shape contents;
    contents.merge(member != shape.members.end() ? member->second : kAbsent);
    const Column* inner = &field;
    for (; !inner->is_leaf() && inner->type != ColumnType::structure; inner = &inner->fields.back())
      contents = contents_of(contents, inner->type);
    if (inner->is_leaf()) out.emplace_back(contents.count(), inner->id);
    count_leaf_values(inner->fields, contents, out);
  }
}

// Returns the paths of the objects of which an operator has named a key. A map could not honour that.
std::set<std::string, std::less<>> named_objects(const Overrides& overrides) {
  std::set<std::string, std::less<>> objects;
  const auto add_those_around = [&objects](std::string_view path) {
    for (std::size_t slash = path.rfind('/'); slash != path.npos; slash = path.rfind('/')) {
      if (path.substr(slash) != "/*") objects.emplace(path.substr(0, slash));
      path = path.substr(0, slash);
    }
  };
  for (const std::string& path : overrides.ignored) add_those_around(path);
  for (const Column& type : overrides.types) add_those_around(type.pointer);
  return objects;
}

// Where a column is in a tree. The default is the payload itself.
struct Place {
  std::string path = {};  // as in Overrides
  int depth = 0;
  bool may_be_map = false;  // it is an object whose type is a guess

  Place field(std::string_view pointer) const { return {path + std::string(pointer), depth + 1}; }
  Place contents() const { return field("/*"); }
};

// Changes a tree for one window.
class Growth {
 public:
  struct Limits {
    std::uint64_t values_min = 1;         // that a new field needs in the window
    std::size_t leaves = kLeavesMax + 1;  // of the new fields; with more, the tree is refused anyway
    Successors successors = Successors::no;
    std::uint64_t table_rows = 0;  // if the survey is of the whole table
  };
  Growth(Columns& tree, const Survey& survey, const Limits& limits)
      : tree_(tree),
        survey_(survey),
        values_min_(limits.values_min),
        table_rows_(limits.table_rows),
        leaves_left_(limits.leaves),
        ignored_(tree.overrides.ignored.begin(), tree.overrides.ignored.end()),
        named_objects_(named_objects(tree.overrides)) {
    each_column(tree, [this](const Column& column) { successors_ += column.replaces != 0 ? 1 : 0; });
    if (limits.successors == Successors::no) successors_ = kSuccessorsMax;
  }

  void run() { grow_fields(tree_, survey_.root(), Place()); }

 private:
  // Which keys without a column may get one. An ordinary object has at most kOrdinaryKeysMax keys.
  enum class NewFields : std::uint8_t { none, of_ordinary_objects, all };

  static bool admits(NewFields new_fields, const Shape& member) {
    return new_fields == NewFields::all ||
           (new_fields == NewFields::of_ordinary_objects && member.narrowest <= kOrdinaryKeysMax);
  }

  // A guessed struct that must stay one does not take all the leaves of the table. But neither do the keys of
  // a very wide stray keep out those of the other objects.
  static NewFields new_fields_for(std::span<const Column> fields, const Shape& shape) {
    for (const NewFields new_fields : {NewFields::all, NewFields::of_ordinary_objects}) {
      std::set<std::string> pointers;
      for (const Column& field : fields) pointers.insert(field.pointer);
      for (const auto& [key, member] : shape.members)
        if (member.has_scalar() && admits(new_fields, member)) pointers.insert(pointer_to(key));

      const bool has_more = shape.further_members && admits(new_fields, *shape.further_members);
      if (pointers.size() + (has_more ? 1 : 0) <= kStructKeysMax) return new_fields;
    }
    return NewFields::none;
  }

  // `place` is that of the struct.
  void grow_fields(std::vector<Column>& fields, const Shape& shape, const Place& place,
                   NewFields new_fields = NewFields::all) {
    std::vector<std::pair<std::size_t, const std::string*>> keys;
    keys.reserve(shape.members.size());
    for (const auto& [key, member] : shape.members) keys.emplace_back(member.position, &key);
    std::ranges::stable_sort(keys, {}, &decltype(keys)::value_type::first);

    const ChainsByPointer chains = chains_by_pointer(fields);
    std::size_t added = 0;
    for (const auto& [position, key] : keys) {
      const Shape& member = shape.members.at(*key);
      const std::string pointer = pointer_to(*key);
      const bool has_enough_values = repairing_ || member.count() >= values_min_;
      const bool is_stray = place.may_be_map && shape.has_keys_of_data && member.key_is_data;
      const bool has_room = place.depth == 0 || repairing_ || added < kStructKeysMax;
      const std::size_t end = fields.size();
      if (const auto known = chains.find(pointer); known != chains.end()) {
        grow_field(fields, known->second, member, place.field(pointer));
        note_values(fields, known->second, member, place);
      } else if (admits(new_fields, member) && has_room && has_enough_values && !is_stray &&
                 pointer.size() <= kPointerBytesMax) {
        add_field(fields, *key, make_column(member, place.field(pointer)), place.depth == 0);
        if (fields.size() == end) continue;
        note_values(fields, end, member, place);
        ++added;
      }
    }
  }

  // A column whose type does not hold the window's values, and one that does.
  struct Repair {
    const Column* column = nullptr;
    ColumnType type = ColumnType::string;
    bool keeps_values = true;  // otherwise those of the column go to the text sibling
  };

  void add_field(std::vector<Column>& fields, std::string_view key, std::optional<Column> field,
                 bool at_top) {
    // The tree will be refused anyway, and naming takes time for each sibling.
    if (!field || fields.size() > kSchemaElementsMax) return;
    field->name = name_for_key(key, fields, at_top, tree_.rules);
    field->pointer = pointer_to(key);
    fields.push_back(*std::move(field));
  }

  // Of a field and its successors, only the last still grows.
  void grow_field(std::vector<Column>& fields, std::size_t first, const Shape& shape, const Place& place) {
    Column& last = fields[chain_end(fields, first)];
    if (!last.inferred) return;
    const auto repair = grow(last, shape, place);
    if (!repair || successors_ == kSuccessorsMax) return;

    // The element of a list and the value of a map cannot have a sibling, so the field around them is
    // replaced.
    repairing_ = repair->keeps_values;
    auto successor = make_successor(last, shape, *repair, place);
    repairing_ = false;
    if (!successor) return;
    if (omits_keys(last)) omit_any_key({&*successor, 1});
    ++successors_;
    add_successor(fields, first, *std::move(successor), place.depth == 1);
  }

  // `place` is that of the struct.
  void note_values(std::vector<Column>& fields, std::size_t first, const Shape& shape, const Place& place) {
    Column& last = fields[chain_end(fields, first)];
    if (tree_.rules == TreeRules::v1 || !last.inferred) return;

    const int width = place.may_be_map ? width_class(shape.narrowest) : 0;
    int& narrowest = last.inferred->narrowest;
    if (width != 0 && (narrowest == 0 || width < narrowest)) narrowest = width;
    grow_text_sibling(fields, first, shape);
  }

  // Gives the field a text sibling if the window has values that not even its last successor holds.
  void grow_text_sibling(std::vector<Column>& fields, std::size_t first, const Shape& shape) {
    const Column& last = fields[chain_end(fields, first)];
    const std::uint64_t unheld = count_unheld(last, shape);
    if (unheld == 0) return;

    const ValueKinds kinds = shape.kinds();
    if (const auto known = text_sibling_of(fields, last)) {
      fields[*known].inferred->held = fields[*known].inferred->held | kinds;
    } else if (unheld >= values_min_ && leaves_left_ > 0 && fields.size() <= kSchemaElementsMax) {
      add_text_sibling(tree_, fields, first, kinds);
      --leaves_left_;
    }
  }

  // Notes the window's values in `column`, and adds the fields that are new in it.
  std::optional<Repair> grow(Column& column, const Shape& shape, const Place& place) {
    Inferred& inferred = *column.inferred;
    if (column.is_leaf() && !column.has_type_from(TypeSource::values)) return std::nullopt;
    const ValueKinds holds = kinds_held_by(column);
    inferred.held = inferred.held | (shape.kinds() & holds);

    if (const auto type = prevailing_type(column, shape, table_rows_)) return Repair{&column, *type, false};
    if (column.type == ColumnType::structure) return grow_struct(column, shape, place);
    if (!column.is_leaf())
      return grow(column.fields.back(), contents_of(shape, column.type), place.contents());

    if (column.type == ColumnType::date && shape.kinds().has(ValueKind::instant))
      return Repair{&column, ColumnType::timestamp};

    const ValueKinds numbers = shape.kinds() & kNumbers;
    const bool outgrown = holds.within(kNumbers) && !numbers.within(holds);
    const auto wider = outgrown ? number_type(inferred.held | numbers) : std::nullopt;
    return wider ? std::optional(Repair{&column, *wider}) : std::nullopt;
  }

  std::optional<Repair> grow_struct(Column& column, const Shape& shape, Place place) {
    const bool is_guess = column.has_type_from(TypeSource::values);
    place.may_be_map = is_guess && !named_objects_.contains(place.path);
    if (place.may_be_map && is_map(shape, column.fields, survey_.skipped_rows()) &&
        has_only_guessed_types(column))
      return Repair{&column, ColumnType::map};

    grow_fields(column.fields, shape, place,
                is_guess ? new_fields_for(column.fields, shape) : NewFields::all);
    return std::nullopt;
  }

  // Returns a new column, still without a name, or nullopt if the values have no scalar: Parquet has no empty
  // struct.
  std::optional<Column> make_column(const Shape& shape, const Place& place,
                                    std::optional<ColumnType> wanted = {}) {
    if (shape.count() == 0 || ignored_.contains(place.path)) return std::nullopt;
    if (leaves_left_ == 0 && !repairing_) return std::nullopt;
    Column column =
        column_of_type(wanted ? *wanted : first_type(shape, repairing_ ? kAllPercent : kMostPercent));
    if (column.type == ColumnType::map && named_objects_.contains(place.path))
      column.type = ColumnType::structure;
    if (!column.is_leaf() && place.depth >= kNestingDepthMax) column.type = ColumnType::json;
    column.inferred = {.held = shape.kinds() & kinds_held_by(column)};

    if (column.type == ColumnType::structure) {
      const bool may_be_map = !named_objects_.contains(place.path);
      const auto is_ordinary = [](const auto& member) {
        return member.second.has_scalar() && admits(NewFields::of_ordinary_objects, member.second);
      };
      const bool has_wide_strays = may_be_map && !repairing_ && shape.further_members &&
                                   std::ranges::any_of(shape.members, is_ordinary);
      grow_fields(column.fields, shape, {place.path, place.depth, may_be_map},
                  has_wide_strays ? NewFields::of_ordinary_objects : NewFields::all);
    } else if (!column.is_leaf()) {
      set_contents(column, make_column(contents_of(shape, column.type), place.contents()));
    }

    const bool adds_leaf = column.is_leaf() || (column.type == ColumnType::map && !column.fields.empty());
    if (adds_leaf && !repairing_ && leaves_left_ > 0) --leaves_left_;
    return numbered(std::move(column));
  }

  // Returns a copy of `column` with new ids, in which the column of `repair` has its new type.
  std::optional<Column> make_successor(const Column& column, const Shape& shape, const Repair& repair,
                                       const Place& place) {
    if (&column == repair.column) {
      Shape all = repair.keeps_values ? remembered_shape(column) : Shape();
      all.merge(shape);
      return make_column(all, place, repair.type);
    }

    Column copy = column_of_type(column.type);
    copy.inferred = column.inferred;
    set_contents(copy, make_successor(column.fields.back(), contents_of(shape, column.type), repair,
                                      place.contents()));
    return numbered(std::move(copy));
  }

  void set_contents(Column& column, std::optional<Column> contents) {
    if (!contents) return;
    if (column.type == ColumnType::map) column.fields.push_back(*numbered({.name = "key", .pointer = ""}));
    contents->name = column.type == ColumnType::map ? "value" : "element";
    column.fields.push_back(*std::move(contents));
  }

  std::optional<Column> numbered(Column column) {
    if (!column.is_leaf() && column.fields.empty()) return std::nullopt;
    column.id = ++tree_.last_id;
    column.since = tree_.revision;
    return column;
  }

  Columns& tree_;
  const Survey& survey_;
  const std::uint64_t values_min_, table_rows_;
  std::size_t leaves_left_;
  const std::set<std::string, std::less<>> ignored_, named_objects_;
  std::size_t successors_ = 0;
  bool repairing_ = false;  // a successor is being made, which must hold every value, however rare
};

// Returns `tree` with as many of the fields that have `values_min` values as it has room for. They are too
// many to take them all. Returns nullopt if it has room for none.
std::optional<Columns> with_some_fields(const Columns& tree, const Survey& survey, std::uint64_t values_min) {
  // Long keys can reach the limit of bytes before that of leaves.
  for (std::size_t leaves = kLeavesMax - std::min(kLeavesMax, count_leaves(tree)); leaves > 0; leaves /= 2) {
    Columns some = tree;
    Growth(some, survey, {.values_min = values_min, .leaves = leaves}).run();
    apply_overrides(some);
    note_omitted_keys(some, survey);
    if (validate_columns(some)) return some;
  }
  return std::nullopt;
}

// The announcement may add `leaves` leaves, and so may the schemas together.
void adopt_known_types(Columns& tree, const Survey& survey, std::size_t leaves, Successors successors,
                       SchemaOf origin) {
  if (const auto& announced = survey.announcement())
    adopt_announced(tree, survey.open_decimals().sized(announced->payload, tree), leaves, successors);
  for (const Column& schema : survey.schemas()) {
    follow_renames(tree, schema);  // first, or a renamed field would get an automatic column too
    adopt_schema(tree, schema, leaves, successors, origin);
  }
}

void fill_released_paths(Columns& tree) {
  if (tree.released.empty()) return;
  for (const ColumnPath& path : paths_of(tree))
    if (path.column->inferred && std::erase(tree.released, path.pointer) > 0)
      tree.fill_before = tree.revision;
}

void remove_absent(Column& column, const Shape& shape);

void remove_absent_fields(std::vector<Column>& fields, const Shape& shape) {
  if (shape.further_members) return;  // the values of a field may be among them

  std::set<int> replaced;
  for (const Column& field : fields) replaced.insert(field.replaces);

  std::vector<Column> present;
  for (Column& field : fields) {
    const bool has_one_key =
        field.inferred && field.inferred->aliases.empty() && field.pointer != kKeyPointer;
    const bool may_go = has_one_key && field.replaces == 0 && !replaced.contains(field.id);
    const auto member = may_go ? shape.members.find(key_of(field)) : shape.members.end();
    const bool has_values = member != shape.members.end() && member->second.count() > 0;
    if (has_values) remove_absent(field, member->second);
    if (has_values || !may_go) present.push_back(field);
  }

  fields = std::move(present);
}

// Keeps the way to one leaf.
void keep_first_leaf(Column& column) {
  if (column.type == ColumnType::structure) column.fields.resize(1);
  if (!column.is_leaf()) keep_first_leaf(column.fields.back());
}

void remove_absent(Column& column, const Shape& shape) {
  if (column.type == ColumnType::structure) {
    // A struct keeps a field, so that it can still tell `{}` from `null`.
    Column first = column.fields.front();
    remove_absent_fields(column.fields, shape);
    if (column.fields.empty()) keep_first_leaf(column.fields.emplace_back(std::move(first)));
  } else if (!column.is_leaf()) {
    remove_absent(column.fields.back(), contents_of(shape, column.type));
  }
}

// Adds the fields that `rows_min` of a whole table's rows have, in place of the rarest of those that fewer
// have. Returns `tree` if that makes no room for any.
Columns with_frequent_fields(const Columns& tree, const Survey& survey, std::uint64_t rows_min) {
  std::vector<std::pair<std::uint64_t, int>> rare;  // the values and the id of a leaf
  count_leaf_values(tree, survey.root(), rare);
  std::erase_if(rare, [rows_min](const auto& leaf) { return leaf.first >= rows_min; });
  std::ranges::sort(rare);

  Columns grown = tree;
  Growth(grown, survey, {.values_min = rows_min}).run();
  apply_overrides(grown);
  if (grown.last_id == tree.last_id || validate_columns(grown)) return tree;

  // Long keys can reach the limit of bytes before that of leaves.
  const std::size_t leaves = count_leaves(grown);
  for (std::size_t evicted = std::max(leaves, kLeavesMax + 1) - kLeavesMax;; evicted *= 2) {
    std::set<int> ids;
    for (const auto& [values, id] : rare | std::views::take(evicted)) ids.insert(id);
    Columns next = grown;
    remove_leaves(next, ids);
    note_omitted_keys(next, survey);
    note_former_names(next, tree);
    next.fill_before = next.revision;  // so that `_misfits` tells where a column has gone
    if (validate_columns(next)) return next;
    if (evicted >= rare.size()) return tree;
  }
}

// `table_rows` is 0 unless the survey is of the whole table.
Columns infer(const Columns& current, const Survey& survey, SchemaOf origin, std::uint64_t table_rows) {
  Columns start = next_tree(current);
  start.automatic = true;
  if (start.rules < survey.rules()) {
    start.rules = survey.rules();
    if (current.is_tree() && !current.empty()) {
      refill_misfits(start);
      omit_any_key(start);  // the first rules did not record them
      start.omitted_keys = OmittedKeys::any;

      // Nor did they record which names have left. If any has, so has its id.
      int columns = 0;
      each_column(current, [&columns](const Column&) { ++columns; });
      if (current.last_id - kFieldIdMax > columns) start.former_names_before = start.revision;
    }
  }
  const bool has_types = survey.announcement() || !survey.schemas().empty();

  // Ask for more and more values, and take less and less of the schemas, until the new fields fit. If no new
  // field is left and the tree is still too large, its new successors are the cause.
  for (const Successors successors : {Successors::yes, Successors::no}) {
    for (std::uint64_t values_min = 1;; values_min *= 2) {
      Columns next = start;
      const std::size_t schema_leaves = has_types ? 2 * kLeavesMax / values_min : 0;
      adopt_known_types(next, survey, schema_leaves, successors, origin);
      Growth(next, survey, {.values_min = values_min, .successors = successors, .table_rows = table_rows})
          .run();
      apply_overrides(next);
      replace_instead_of_renaming(next, current);

      // What is omitted is known only at the end, but the record of it must fit too.
      Columns noted = next;
      note_omitted_keys(noted, survey);
      if (is_same_tree(noted, current) || fits_once_promoted(noted)) {
        next = values_min > 1 ? with_some_fields(next, survey, values_min / 2).value_or(noted)
                              : std::move(noted);
        fill_released_paths(next);
        return is_same_tree(next, current) ? current : next;
      }
      if (values_min > survey.values() && schema_leaves == 0) break;
    }
  }
  return current;
}

}  // namespace

Columns infer_columns(const Columns& current, const Survey& survey) {
  return infer(current, survey, SchemaOf::window, 0);
}

bool is_outnumbered(std::uint64_t values, std::uint64_t misfits, std::uint64_t rows) {
  return values * kRowsPerFrequentValue < rows && misfits >= frequent_values_min(rows);
}

Columns follow_schemas(const Columns& current, const Survey& survey) {
  if (survey.rules() == TreeRules::v1 || survey.schemas().empty() || !current.is_tree()) return current;
  Columns next = next_tree(current);
  if (std::exchange(next.rules, survey.rules()) != survey.rules()) refill_misfits(next);
  for (const Column& schema : survey.schemas()) follow_renames(next, schema);
  return !is_same_tree(next, current) && validate_columns(next) ? next : current;
}

Columns without_absent_fields(const Columns& columns, const Survey& survey) {
  Columns present = columns;
  if (survey.complete() && survey.schemas().empty()) remove_absent_fields(present, survey.root());
  return present;
}

Columns infer_from_table(const Columns& current, const Survey& survey, std::optional<std::uint64_t> rows) {
  Columns next = next_tree(current);
  if (rows) next = with_frequent_fields(next, survey, frequent_values_min(*rows));
  if (is_same_tree(next, current)) next = infer(current, survey, SchemaOf::older_rows, rows.value_or(0));
  if (next.revision == current.revision) return current;

  hide_new_columns(next, current.revision);
  hide_replaced_columns(next, current.revision);
  return validate_columns(next) ? next : current;
}

}  // namespace queen::lake
