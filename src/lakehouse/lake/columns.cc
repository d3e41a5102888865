#include "lake/columns.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <tuple>

#include "base/strings.h"
#include "base/text.h"
#include "json/pointer.h"
#include "lake/names.h"

namespace queen::lake {
namespace {

// Readers turn the keys in object paths into columns. The last two are Iceberg partition fields.
constexpr std::string_view kReservedNames[] = {"tenant", "queue", "dt", "hour", "ts_hour", "ts_day"};

bool is_identifier(std::string_view name) {
  return !name.empty() && name.size() <= kColumnNameBytesMax && is_letter(name.front()) &&
         is_alphanumeric_or(name, "_");
}

// Returns what is wrong with the name and the pointer of `column`.
std::optional<std::string> problem_of_source(const Column& column) {
  if (!is_identifier(column.name) && !(column.inferred && is_automatic_name(column.name)))
    return fmt::format("name must be 1 to {} ASCII letters, digits or underscores and start with a letter",
                       kColumnNameBytesMax);
  if (column.pointer.size() > kPointerBytesMax)
    return fmt::format("pointer has {} bytes; the limit is {}", column.pointer.size(), kPointerBytesMax);

  const auto is_pointer = [](const std::string& other) {
    const auto tokens = parse_json_pointer(other);
    return other.size() <= kPointerBytesMax && tokens && tokens->size() <= kPointerDepthMax;
  };
  if (column.renamed_to.size() > kAliasesMax || !std::ranges::all_of(column.renamed_to, is_pointer))
    return "renamedTo is invalid";
  const auto is_valid = [&](const Handover& one) { return is_pointer(one.renamed_to); };
  if (column.handovers.size() > kHandoversMax || !std::ranges::all_of(column.handovers, is_valid))
    return "handovers is invalid";

  if (column.inferred && column.pointer == kKeyPointer) return std::nullopt;
  const auto tokens = parse_json_pointer(column.pointer);
  if (!tokens) return "pointer must be a JSON pointer such as /order/total, with ~0 for ~ and ~1 for /";
  if (tokens->size() > kPointerDepthMax)
    return fmt::format("pointer has {} levels; the limit is {}", tokens->size(), kPointerDepthMax);
  return std::nullopt;
}

std::optional<std::string> problem_of_type(const Column& column) {
  using enum ColumnType;
  const bool is_time = column.type == timestamp || column.type == timestamp_ntz || column.type == date;
  if (column.unit != EpochUnit::none && !is_time) return "only a timestamp has a unit";
  if (column.type == date && column.unit > EpochUnit::d) return "the unit of a date must be d";

  if (column.type != decimal) {
    if (column.precision != 0 || column.scale != 0) return "only a decimal has a precision and a scale";
  } else if (column.precision < 1 || column.precision > kDecimalDigitsMax || column.scale < 0 ||
             column.scale > column.precision) {
    return fmt::format("type decimal(P,S) needs P from 1 to {} and S from 0 to P", kDecimalDigitsMax);
  }
  return std::nullopt;
}

std::optional<std::string> problem_of_fields(const Column& column) {
  const auto is_part = [&](std::size_t index, std::string_view name) {
    return column.fields[index].name == name && column.fields[index].pointer.empty();
  };
  const std::size_t count = column.fields.size();

  if (column.is_leaf() && count > 0) return "only a struct, a list or a map has fields";
  if (column.type == ColumnType::structure && count == 0) return "a struct needs a field";
  if (column.type == ColumnType::list && !(count == 1 && is_part(0, "element")))
    return "a list has one field, named element, with an empty pointer";
  if (column.type != ColumnType::map) return std::nullopt;
  if (count == 2 && is_part(0, "key") && column.fields[0].type == ColumnType::string && is_part(1, "value"))
    return std::nullopt;
  return "a map has the fields key, a string, and value, with empty pointers";
}

// The rules on which the functions that change automatic columns rely. `parent` is null at the top.
std::optional<std::string> problem_of_automatic(const Column& column, const Column* parent) {
  const bool is_map_key = parent != nullptr && parent->type == ColumnType::map && column.name == "key";
  if (parent != nullptr && !is_map_key && parent->inferred.has_value() != column.inferred.has_value())
    return "is automatic only if the column around it is";
  if (!column.inferred) return std::nullopt;

  const auto is_one_key = [](std::string_view pointer) {
    const auto tokens = parse_json_pointer(pointer);
    return tokens && tokens->size() == 1 && pointer.size() <= kPointerBytesMax;
  };
  const std::vector<std::string>& aliases = column.inferred->aliases;
  if (aliases.size() > kAliasesMax || !std::ranges::all_of(aliases, is_one_key)) return "has invalid aliases";

  const bool is_field = parent == nullptr || parent->type == ColumnType::structure;
  if (column.is_text_sibling() && (!is_field || column.type != ColumnType::string || column.replaces != 0))
    return "a text sibling must be a string in a struct";
  const bool is_message_key = parent == nullptr && column.pointer == kKeyPointer;
  if (is_field && !is_message_key && !is_one_key(column.pointer)) return "pointer must be one key";
  return std::nullopt;
}

// Stored lists can have decimals of several sizes with one pointer.
int size_class(const Column& column) {
  return (column.precision > 9 ? 1 : 0) + (column.precision > 18 ? 1 : 0);
}

// Checks a list of columns. Its methods return what is wrong, beginning with the place, such as
// `[2].fields[0]`.
class ColumnsValidator {
 public:
  explicit ColumnsValidator(const Columns& all) : all_(all) {}

  // `parent` is null at the top.
  std::optional<std::string> check_siblings(std::span<const Column> siblings, const Column* parent,
                                            int depth) {
    std::set<std::string> names;
    std::set<std::tuple<std::string_view, ColumnType, int, bool>> sources;
    for (std::size_t i = 0; i < siblings.size(); ++i) {
      const Column& column = siblings[i];
      const auto here = [i](std::string_view why) { return fmt::format("[{}]: {}", i, why); };
      if (const auto problem = problem_of(column, siblings, depth)) return here(*problem);
      if (const auto problem = problem_of_automatic(column, parent)) return here(*problem);
      if (!names.insert(folded_name(column.name)).second)
        return here(fmt::format("name {} is used twice; case is ignored", column.name));

      // Copies of one value would multiply the size of an object. An automatic column may have one declared
      // copy, because its type can change into that of the copy.
      const bool may_repeat = column.replaces != 0 || column.is_text_sibling() ||
                              (parent != nullptr && parent->type == ColumnType::map);
      const bool is_automatic = column.inferred.has_value();
      if (!may_repeat &&
          !sources.emplace(column.pointer, column.type, size_class(column), is_automatic).second)
        return here("an earlier column has the same pointer and the same kind of type; use that one");

      if (const auto problem = check_siblings(column.fields, &column, depth + 1))
        return fmt::format("[{}].fields{}", i, *problem);
    }
    return std::nullopt;
  }

 private:
  std::optional<std::string> problem_of(const Column& column, std::span<const Column> siblings, int depth) {
    if (auto problem = problem_of_source(column)) return problem;
    if (depth == 1 && is_reserved_name(column.name))
      return fmt::format("name {} is reserved; choose another", column.name);
    if (!all_.is_tree() && column.type > ColumnType::decimal)
      return fmt::format("only a tree has the type {}", type_name(column));
    if (auto problem = problem_of_type(column)) return problem;
    if (auto problem = problem_of_fields(column)) return problem;
    if (!column.is_leaf() && depth >= kNestingDepthMax)
      return fmt::format("is nested deeper than {} levels", kNestingDepthMax);

    if (!has_valid_id(column)) return "id is invalid; leave it to the broker";
    const auto is_replaced = [&](const Column& sibling) {
      return sibling.id == column.replaces && sibling.id < column.id && sibling.pointer == column.pointer &&
             !sibling.is_text_sibling();
    };
    if (column.replaces != 0 && std::ranges::none_of(siblings, is_replaced))
      return "replaces must be the id of an older sibling with the same pointer";
    return std::nullopt;
  }

  bool has_valid_id(const Column& column) {
    if (all_.revision == 0) return column.id == 0;
    return is_typed_field_id(column.id) && column.id <= all_.last_field_id() && ids_.insert(column.id).second;
  }

  const Columns& all_;
  std::set<int> ids_;
};

std::size_t leaves_without_successors(std::span<const Column> columns) {
  std::size_t leaves = 0;
  for (const Column& column : columns)
    if (column.replaces == 0) leaves += column.is_leaf() ? 1 : leaves_without_successors(column.fields);
  return leaves;
}

Status check_overrides(const Overrides& overrides) {
  const auto is_path = [](std::string_view path) {
    if (path == kKeyPointer) return true;
    if (path.starts_with(kKeyPointer)) path.remove_prefix(kKeyPointer.size());
    return !path.empty() && parse_json_pointer(path).has_value();
  };
  const auto invalid = [](std::string_view list, std::size_t index, std::string_view why) {
    return Error{Errc::invalid, fmt::format("{}[{}]: {}", list, index, why)};
  };
  constexpr std::string_view kNotAPath = "must be a JSON pointer such as /address/zip or /items/*/price";

  for (std::size_t i = 0; i < overrides.ignored.size(); ++i)
    if (!is_path(overrides.ignored[i])) return invalid("ignored", i, kNotAPath);

  std::set<std::string_view> paths;
  for (std::size_t i = 0; i < overrides.types.size(); ++i) {
    const Column& type = overrides.types[i];
    if (!is_path(type.pointer)) return invalid("types", i, fmt::format("pointer {}", kNotAPath));
    if (!paths.insert(type.pointer).second)
      return invalid("types", i, "an earlier entry has the same pointer");
    if (!type.is_leaf())
      return invalid("types", i, "type cannot be struct, list or map; json holds any value");
    if (const auto problem = problem_of_type(type)) return invalid("types", i, *problem);
  }
  return {};
}

Status check_tree_size(const Columns& tree) {
  const auto above = [](std::string_view what, std::size_t limit) {
    return Error{Errc::invalid, fmt::format("columns: at most {} {} are allowed", limit, what)};
  };
  std::size_t elements = 0, successors = 0;
  int newest = 0;
  each_column(tree, [&](const Column& column) {
    newest = std::max(newest, column.since);
    elements += column.type == ColumnType::list || column.type == ColumnType::map ? 2 : 1;
    successors += column.replaces != 0 ? 1 : 0;
  });

  if (tree.last_id < kFieldIdMax || tree.last_id > kTreeFieldIdMax)
    return Error{Errc::invalid, fmt::format("lastId must be from {} to {}", kFieldIdMax, kTreeFieldIdMax)};
  // A later revision would keep every object out of date, however often it is rewritten.
  if (std::max({newest, tree.fill_before, tree.refill_before, tree.purge_before, tree.former_names_before}) >
      tree.revision)
    return Error{
        Errc::invalid,
        "since, fillBefore, refillBefore, purgeBefore and formerNamesBefore must not be above the revision"};
  if (leaves_without_successors(tree) > kLeavesMax) return above("leaves", kLeavesMax);
  if (successors > kSuccessorsMax) return above("successors", kSuccessorsMax);
  if (elements > kSchemaElementsMax) return above("schema elements", kSchemaElementsMax);
  if (encode_columns(tree).size() > kTreeBytesMax) return above("bytes", kTreeBytesMax);
  return check_overrides(tree.overrides);
}

void add_paths(std::span<const Column> columns, const ColumnPath& parent, std::vector<ColumnPath>& out) {
  const bool at_top = parent.column == nullptr;
  const bool repeats = !at_top && parent.column->type != ColumnType::structure;
  for (const Column& column : columns) {
    const ColumnPath path{.column = &column,
                          .pointer = parent.pointer + (repeats ? "/*" : column.pointer),
                          .name = at_top ? column.name : parent.name + "." + column.name,
                          .depth = at_top ? 0 : parent.depth + 1};
    out.push_back(path);
    add_paths(column.fields, path, out);
  }
}

// Checks that each of `next` is one of its former siblings `current`, or has an id that is new.
Status check_sibling_ids(std::span<const Column> current, std::span<const Column> next, int last_id,
                         const std::string& place) {
  for (std::size_t i = 0; i < next.size(); ++i) {
    const std::string here = fmt::format("{}[{}]", place, i);
    const auto before = std::ranges::find(current, next[i].id, &Column::id);
    const bool is_new = before == current.end();
    if (is_new && next[i].id <= last_id)
      return Error{Errc::conflict, fmt::format("{} has the id of a dropped column", here)};
    if (!is_new && !can_promote(*before, next[i]))
      return Error{Errc::conflict, fmt::format("{}: {} cannot change from {} to {} and keep its id", here,
                                               next[i].name, type_name(*before), type_name(next[i]))};

    const auto former_fields = is_new ? std::span<const Column>() : std::span(before->fields);
    if (Status nested = check_sibling_ids(former_fields, next[i].fields, last_id, here + ".fields"); !nested)
      return nested;
  }
  return {};
}

void hide_lacking_names(std::vector<Column>& siblings, bool at_top) {
  for (Column& column : siblings) {
    if (column.lacks_values && column.replaces == 0)
      column.name = name_for(column.name, siblings, at_top, suffix_for(column));
    hide_lacking_names(column.fields, false);
  }
}

// Returns the columns with the ids that revision 0 leaves out.
std::vector<Column> with_ids(const Columns& columns) {
  std::vector<Column> out(columns.begin(), columns.end());
  for (std::size_t i = 0; i < out.size(); ++i) out[i].id = columns.field_id(i);
  return out;
}

}  // namespace

bool is_reserved_name(std::string_view name) {
  const std::string lower = lower_ascii(name);
  return std::ranges::count(kFixedColumnNames, lower) + std::ranges::count(kReservedNames, lower) > 0;
}

Columns with_table_names(Columns columns) {
  hide_lacking_names(columns, true);
  return columns;
}

bool can_promote(const Column& from, const Column& to) {
  using enum ColumnType;
  if (from.type == to.type) return from.scale == to.scale && from.precision <= to.precision;
  return (from.type == int32 && to.type == int64) || (from.type == float32 && to.type == float64);
}

std::vector<ColumnPath> paths_of(std::span<const Column> columns) {
  std::vector<ColumnPath> paths;
  add_paths(columns, ColumnPath(), paths);
  return paths;
}

std::size_t count_leaves(std::span<const Column> columns) {
  std::size_t leaves = 0;
  each_column(columns, [&leaves](const Column& column) { leaves += column.is_leaf() ? 1 : 0; });
  return leaves;
}

const Column& misfits_column() {
  static const Column kColumn{.name = "_misfits",
                              .pointer = "",
                              .type = ColumnType::list,
                              .id = kMisfitsFieldId,
                              .fields = {{.name = "element", .pointer = "", .id = kMisfitFieldId}}};
  return kColumn;
}

bool Columns::is_tree() const {
  return revision > kRevisionsMax;
}

int Columns::field_id(std::size_t index) const {
  return revision == 0 ? typed_field_id(index) : (*this)[index].id;
}

std::optional<std::size_t> Columns::index_of(int id) const {
  for (std::size_t i = 0; i < size(); ++i)
    if (field_id(i) == id) return i;
  return std::nullopt;
}

int Columns::last_field_id() const {
  if (is_tree()) return last_id;
  return typed_field_id(revision == 0 ? size() : kColumnsMax, revision) - 1;
}

Status validate_columns(const Columns& columns) {
  if (columns.revision < 0 || columns.revision > kTreeRevisionMax)
    return Error{Errc::invalid, fmt::format("revision must be from 0 to {}", kTreeRevisionMax)};
  if (!columns.is_tree() && columns.size() > kColumnsMax)
    return Error{Errc::invalid, fmt::format("columns: at most {} columns are allowed", kColumnsMax)};

  if (const auto problem = ColumnsValidator(columns).check_siblings(columns, nullptr, 1))
    return Error{Errc::invalid, "columns" + *problem};
  return columns.is_tree() ? check_tree_size(columns) : Status();
}

Status check_evolution(const Columns& current, const Columns& next) {
  const bool appends = current.revision == 0 && next.revision == 0 &&
                       std::ranges::mismatch(current, next).in1 == current.end();
  if (appends || next == current) return {};
  if (next.revision <= current.revision)
    return Error{Errc::conflict,
                 fmt::format("the columns differ from those in use, but their revision is not above {}",
                             current.revision)};
  if (next.last_field_id() < current.last_field_id())
    return Error{Errc::conflict, fmt::format("lastId is below {}", current.last_field_id())};
  return check_sibling_ids(with_ids(current), next, current.last_field_id(), "columns");
}

Columns next_tree(const Columns& columns) {
  Columns tree = columns;
  std::ranges::copy(with_ids(columns), tree.begin());
  tree.revision = std::max(columns.revision, kRevisionsMax) + 1;
  tree.last_id = std::max(columns.last_id, kFieldIdMax);
  if (!columns.is_tree()) tree.fill_before = tree.revision;  // earlier objects lack `_misfits`
  return tree;
}

Columns as_tree(const Columns& columns) {
  return columns.is_tree() || columns == Columns() ? columns : next_tree(columns);
}

}  // namespace queen::lake
