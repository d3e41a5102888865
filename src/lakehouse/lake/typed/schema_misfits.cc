#include "lake/schema_misfits.h"

#include <algorithm>
#include <map>

#include "lake/typed/conversion.h"
#include "lake/typed/tree_edits.h"
#include "lake/writer_schema.h"

namespace queen::lake {
namespace {

// Returns whether `column` may refuse values of the type `described`, apart from the fields of structs.
bool may_refuse(const Column& column, const Column& described) {
  if (column.type == ColumnType::json || column.has_type_from(TypeSource::declaration)) return false;
  if (column.type == ColumnType::string) return described.type >= ColumnType::json;
  if (!can_promote(described, column)) return true;
  return &innermost(column) != &column && may_refuse(column.fields.back(), described.fields.back());
}

bool disagrees_with_schema(std::span<const Column> fields, std::span<const Column> described) {
  return std::ranges::any_of(described, [fields](const Column& wanted) {
    const Column* column = automatic_column_for(fields, wanted.pointer);
    if (column == nullptr) return false;
    return (may_refuse(*column, wanted) && !text_sibling_of(fields, *column)) ||
           disagrees_with_schema(innermost(*column).fields, innermost(wanted).fields);
  });
}

bool holds_value(const Column& leaf, const JsonValue& value) {
  StringArena arena;
  return !is_null(convert(value, leaf, arena));
}

// Returns the first type that holds `number` and all that the type of `leaf` does.
std::optional<Column> type_with_room(const Column& leaf, const JsonValue& number) {
  using enum ColumnType;
  constexpr int kIntDigits = 10, kLongDigits = 19;
  if (leaf.type == int32 && holds_value(schema_leaf(int64), number)) return schema_leaf(int64);
  if ((leaf.type == int32 || leaf.type == float32) && holds_value(schema_leaf(float64), number))
    return schema_leaf(float64);
  if (leaf.type != int32 && leaf.type != int64 && leaf.type != decimal) return std::nullopt;

  // Each new scale rewrites the table, so there are few.
  const int whole = leaf.type == decimal ? leaf.precision - leaf.scale
                    : leaf.type == int32 ? kIntDigits
                                         : kLongDigits;
  for (const int scale : {leaf.scale, kVariableScale, 2 * kVariableScale}) {
    if (scale < leaf.scale || !holds_value(schema_decimal(kDecimalDigitsMax, scale), number)) continue;
    for (int precision = std::max(whole + scale, 1); precision <= kDecimalDigitsMax; ++precision)
      if (Column type = schema_decimal(precision, scale); holds_value(type, number)) return type;
  }
  return std::nullopt;
}

// What a trial conversion has found, by field id.
struct Trial {
  std::set<int> with_misfits;
  std::map<int, Column> wider_types;

  Trial(const Columns& tree, TrialConversion convert_window) {
    Extractor extractor(tree);
    extractor.observe_misfits([this](const Column& column, const JsonValue& value) { add(column, value); });
    convert_window(extractor);
  }

  void add(const Column& column, const JsonValue& value) {
    with_misfits.insert(column.id);
    if (value.kind != JsonKind::number || !column.has_type_from(TypeSource::schema)) return;

    const auto known = wider_types.find(column.id);
    if (known != wider_types.end() && holds_value(known->second, value)) return;
    if (auto type = type_with_room(known != wider_types.end() ? known->second : column, value))
      wider_types.insert_or_assign(column.id, *std::move(type));
  }
};

void widen_fields(Columns& tree, std::vector<Column>& siblings, const std::map<int, Column>& types) {
  for (std::size_t first = 0, end = siblings.size(); first < end; ++first) {
    if (siblings[first].replaces != 0) continue;
    Column& last = siblings[chain_end(siblings, first)];
    Column& leaf = innermost(last);
    widen_fields(tree, leaf.fields, types);
    const auto type = types.find(leaf.id);
    if (type == types.end()) continue;

    Column wider = last;
    Column& wider_leaf = innermost(wider);
    wider_leaf.type = type->second.type;
    wider_leaf.precision = type->second.precision;
    wider_leaf.scale = type->second.scale;

    // Iceberg would read a `float` as a `double` too, but then 1.1 reads as 1.100000023841858.
    const bool keeps_id = can_promote(leaf, wider_leaf) && leaf.type != ColumnType::float32;
    const bool is_unwritten = last.since == tree.revision;
    if (keeps_id && !is_unwritten) refill_misfits(tree);
    if (keeps_id || is_unwritten) {
      if (!keeps_id) give_new_ids(wider, tree);
      last = std::move(wider);
    } else {
      give_new_ids(wider, tree);
      add_successor(siblings, first, std::move(wider), &siblings == &tree);
    }
  }
}

}  // namespace

Columns with_room_for_misfits(const Columns& current, const Columns& inferred, const Survey& survey,
                              TrialConversion convert_window) {
  if (!inferred.automatic || inferred.rules == TreeRules::v1) return inferred;
  const bool is_changed = inferred.revision != current.revision;
  const auto disagrees = [&](const Column& schema) { return disagrees_with_schema(inferred, schema.fields); };
  const bool is_unchecked =
      ((is_changed && survey.values() > 0) || !survey.complete()) && has_types_from_schemas(inferred);
  if (!survey.may_have_misfits() && !is_unchecked && std::ranges::none_of(survey.schemas(), disagrees))
    return inferred;

  Columns next = is_changed ? inferred : next_tree(inferred);
  Trial trial(next, convert_window);
  if (!trial.wider_types.empty()) {
    Columns wider = next;
    widen_fields(wider, wider, trial.wider_types);
    replace_instead_of_renaming(wider, current);
    if (fits_once_promoted(wider)) {
      next = std::move(wider);
      trial = Trial(next, convert_window);
    }
  }

  Columns with_text = next;
  add_text_siblings(with_text, with_text,
                    [&trial](const Column& one) { return trial.with_misfits.contains(one.id); });
  if (fits_once_promoted(with_text)) next = std::move(with_text);
  return is_same_tree(next, inferred) ? inferred : next;
}

}  // namespace queen::lake
