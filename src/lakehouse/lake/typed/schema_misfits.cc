#include "lake/schema_misfits.h"

#include <algorithm>
#include <utility>

#include "lake/successors.h"
#include "lake/typed/conversion.h"
#include "lake/typed/extractor.h"
#include "lake/typed/tree_edits.h"
#include "lake/writer_schema.h"

namespace queen::lake {
namespace {

// Returns whether `column` may refuse values of the type `described`, apart from the fields of structs.
bool may_refuse(const Column& column, const Column& described) {
  if (column.type == ColumnType::json || column.has_type_from(TypeSource::declaration)) return false;
  if (column.type == ColumnType::string) return described.type >= ColumnType::json;
  if (column.type == ColumnType::timestamp && described.type == ColumnType::date) return false;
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

// Like type_with_room(), for any value.
std::optional<Column> type_for_misfit(const Column& leaf, const JsonValue& value) {
  if (value.kind == JsonKind::number) return type_with_room(leaf, value);
  const bool is_time =
      leaf.type == ColumnType::date && holds_value(schema_leaf(ColumnType::timestamp), value);
  return is_time ? std::optional(schema_leaf(ColumnType::timestamp)) : std::nullopt;
}

// Returns the type that inference would give a guessed leaf with these misfits.
std::optional<ColumnType> wider_guess(const Column& leaf, ValueKinds misfits) {
  using enum ColumnType;
  if (leaf.type == date && misfits.has(ValueKind::instant)) return timestamp;
  const ValueKinds numbers = misfits & kNumbers;
  if ((leaf.type != int64 && leaf.type != float64) || numbers.within(kinds_held_by(leaf)))
    return std::nullopt;
  return number_type(leaf.inferred->held | numbers);
}

void widen_fields(Columns& tree, std::vector<Column>& siblings, const Trial& trial,
                  std::size_t& successors_left) {
  for (std::size_t first = 0, end = siblings.size(); first < end; ++first) {
    if (siblings[first].replaces != 0) continue;
    Column& last = siblings[chain_end(siblings, first)];
    Column& leaf = innermost(last);
    widen_fields(tree, leaf.fields, trial, successors_left);
    const auto wider_leaf = trial.widened(leaf);
    if (!wider_leaf) continue;

    Column wider = last;
    innermost(wider) = *wider_leaf;

    // Iceberg would read a `float` as a `double` too, but then 1.1 reads as 1.100000023841858.
    const bool keeps_id = can_promote(leaf, *wider_leaf) && leaf.type != ColumnType::float32;
    const bool is_unwritten = last.since == tree.revision;
    if (keeps_id && !is_unwritten) refill_misfits(tree);
    if (keeps_id || is_unwritten) {
      if (!keeps_id) give_new_ids(wider, tree);
      last = std::move(wider);
    } else if (successors_left > 0) {
      --successors_left;
      give_new_ids(wider, tree);
      add_successor(siblings, first, std::move(wider), &siblings == &tree);
    }
  }
}

// Widens as many columns of `tree`, which follows `current`, as it has room for. Returns whether there are
// any.
bool widen_what_fits(Columns& tree, const Columns& current, const Trial& trial) {
  for (std::size_t successors = room_for_successors(tree);; successors /= 2) {
    Columns wider = tree;
    std::size_t successors_left = successors;
    widen_fields(wider, wider, trial, successors_left);
    if (is_same_tree(wider, tree)) return false;

    replace_instead_of_renaming(wider, current);
    if (fits_once_promoted(wider)) {
      tree = std::move(wider);
      return true;
    }
    if (successors == 0) return false;
  }
}

void add_text_siblings_if_they_fit(Columns& tree, const Trial& trial) {
  Columns with_text = tree;
  add_text_siblings(with_text, with_text, [&trial](const Column& one) { return trial.has_misfits(one); });
  if (fits_once_promoted(with_text)) tree = std::move(with_text);
}

bool mark_fields_to_widen(std::vector<Column>& siblings, const Trial& trial) {
  bool marked = false;
  for (std::size_t first = 0; first < siblings.size(); ++first) {
    if (siblings[first].replaces != 0) continue;
    Column& leaf = innermost(siblings[chain_end(siblings, first)]);
    marked = mark_fields_to_widen(leaf.fields, trial) || marked;
    if (!trial.widened(leaf)) continue;

    // The successors too, so that the name stays hidden when one of them takes it.
    each_in_chain(siblings, first,
                  [&marked](Column& one) { marked = !std::exchange(one.lacks_values, true) || marked; });
  }
  return marked;
}

// Returns whether the survey had no room to tell some keys apart, one of which may have got a column from its
// other values.
bool has_uncounted_keys(const Shape& shape) {
  const auto has_some = [](const auto& member) { return has_uncounted_keys(member.second); };
  return shape.further_members || (shape.elements && has_uncounted_keys(*shape.elements)) ||
         std::ranges::any_of(shape.members, has_some);
}

Trial trial_of(const Columns& tree, TrialConversion convert_window) {
  Trial trial;
  Extractor extractor(tree);
  trial.observe(extractor);
  convert_window(extractor);
  return trial;
}

}  // namespace

void Trial::observe(Extractor& extractor) {
  extractor.observe_misfits([this](const Column& column, const JsonValue& value) { add(column, value); });
}

void Trial::add(const Column& column, const JsonValue& value) {
  ValueKinds& kinds = misfit_kinds_[column.id];
  kinds = kinds | ValueKinds::of({kind_of(value, TreeRules::v2)});
  if (!column.has_type_from(TypeSource::schema)) return;

  const auto known = widenings_.find(column.id);
  if (known != widenings_.end() && holds_value(known->second.type, value)) return;
  if (auto type = type_for_misfit(known != widenings_.end() ? known->second.type : column, value))
    widenings_.insert_or_assign(column.id, Widening{type_name(column), *std::move(type)});
}

std::optional<Column> Trial::widened(const Column& leaf) const {
  if (!has_misfits(leaf)) return std::nullopt;
  Column wider = leaf;

  if (leaf.has_type_from(TypeSource::values)) {
    const ValueKinds misfits = misfit_kinds_.at(leaf.id);
    const auto type = wider_guess(leaf, misfits);
    if (!type) return std::nullopt;
    wider.type = *type;
    wider.precision = *type == ColumnType::decimal ? kDecimalDigitsMax : 0;
    wider.inferred->held = leaf.inferred->held | (misfits & kinds_held_by(wider));
    return wider;
  }

  const auto known = widenings_.find(leaf.id);
  if (known == widenings_.end() || !leaf.has_type_from(TypeSource::schema) ||
      known->second.tried != type_name(leaf))
    return std::nullopt;
  wider.type = known->second.type.type;
  wider.precision = known->second.type.precision;
  wider.scale = known->second.type.scale;
  return wider;
}

Columns with_room_for_misfits(const Columns& current, const Columns& inferred, const Survey& survey,
                              TrialConversion convert_window) {
  if (!inferred.automatic || inferred.rules == TreeRules::v1) return inferred;
  const bool is_changed = inferred.revision != current.revision;
  const auto disagrees = [&](const Column& schema) { return disagrees_with_schema(inferred, schema.fields); };
  const bool is_unchecked =
      !survey.complete() || (is_changed && survey.values() > 0 &&
                             (has_types_from_schemas(inferred) || has_uncounted_keys(survey.root())));
  if (!survey.may_have_misfits() && !is_unchecked && std::ranges::none_of(survey.schemas(), disagrees))
    return inferred;

  Columns next = is_changed ? inferred : next_tree(inferred);
  Trial trial = trial_of(next, convert_window);
  if (widen_what_fits(next, current, trial)) trial = trial_of(next, convert_window);
  add_text_siblings_if_they_fit(next, trial);
  return is_same_tree(next, inferred) ? inferred : next;
}

bool mark_columns_without_room(Columns& tree, TrialConversion convert_window) {
  if (!tree.automatic || room_for_successors(tree) > 0) return false;
  return mark_fields_to_widen(tree, trial_of(tree, convert_window));
}

Columns with_room_for_older_rows(const Columns& current, const Trial& trial) {
  if (!current.automatic || current.rules == TreeRules::v1) return current;
  Columns next = next_tree(current);
  if (widen_what_fits(next, current, trial)) {
    hide_replaced_columns(next, current.revision);
  } else {
    add_text_siblings_if_they_fit(next, trial);
  }
  if (room_for_successors(next) == 0) mark_fields_to_widen(next, trial);
  return !is_same_tree(next, current) && validate_columns(next) ? next : current;
}

}  // namespace queen::lake
