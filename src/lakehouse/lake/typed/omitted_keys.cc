#include "lake/omitted_keys.h"

#include <algorithm>

#include "lake/typed/tree_edits.h"

namespace queen::lake {
namespace {

OmittedKeys omission_of(std::string_view key) {
  return looks_like_data(key) ? OmittedKeys::of_data : OmittedKeys::any;
}

// Returns a shape with one value for each leaf of a writer's schema.
Shape described_shape(const Column& description) {
  Shape shape;
  if (description.is_leaf()) {
    shape.counts.front() = 1;
  } else if (description.type == ColumnType::structure) {
    for (const Column& field : description.fields) shape.members[key_of(field)] = described_shape(field);
  } else {
    auto& part = description.type == ColumnType::list ? shape.elements : shape.further_members;
    part = std::make_unique<Shape>(described_shape(description.fields.back()));
  }
  return shape;
}

class OmissionWalk {
 public:
  explicit OmissionWalk(const Overrides& overrides)
      : ignored_(overrides.ignored.begin(), overrides.ignored.end()) {}

  // Returns what the struct with these `fields` omits of `shape`, and notes that for the structs in it.
  OmittedKeys note_fields(std::vector<Column>& fields, const Shape& shape, const std::string& path) const {
    const bool has_unknown_keys = shape.further_members && shape.further_members->has_scalar();
    OmittedKeys omitted = has_unknown_keys ? OmittedKeys::any : OmittedKeys::none;

    const ChainsByPointer chains = chains_by_pointer(fields);
    for (const auto& [key, member] : shape.members) {
      const std::string pointer = pointer_to(key);
      if (const auto known = chains.find(pointer); known != chains.end()) {
        note_column(fields[chain_end(fields, known->second)], member, path + pointer);
      } else if (member.has_scalar() && !ignored_.contains(path + pointer)) {
        omitted = std::max(omitted, omission_of(key));
      }
    }
    return omitted;
  }

 private:
  void note_column(Column& column, const Shape& shape, const std::string& path) const {
    if (!column.inferred || innermost(column).is_leaf()) return;
    if (column.type == ColumnType::structure) {
      OmittedKeys& omitted = column.inferred->omitted_keys;
      omitted = std::max(omitted, note_fields(column.fields, shape, path));
    } else if (column.type == ColumnType::map) {
      note_column(column.fields.back(), shape.all_members(), path + "/*");
    } else if (shape.elements) {
      note_column(column.fields.back(), *shape.elements, path + "/*");
    }
  }

  const std::set<std::string> ignored_;
};

bool has_late_among(std::span<const Column> fields, std::span<const Column> former, OmittedKeys omitted) {
  return std::ranges::any_of(fields, [&](const Column& field) {
    if (!field.inferred || field.is_text_sibling()) return false;
    const auto was = std::ranges::find(former, field.id, &Column::id);
    if (was == former.end()) return field.replaces == 0 && omitted >= omission_of(key_of(field));

    const Column& inner = innermost(*was);
    return inner.inferred &&
           has_late_among(innermost(field).fields, inner.fields, inner.inferred->omitted_keys);
  });
}

}  // namespace

void note_omitted_keys(Columns& tree, const Survey& survey) {
  if (tree.rules == TreeRules::v1) return;
  if (!survey.complete() || !survey.takes_schemas()) {
    omit_any_key(tree);
    tree.omitted_keys = OmittedKeys::any;
    return;
  }

  const OmissionWalk walk(tree.overrides);
  tree.omitted_keys = std::max(tree.omitted_keys, walk.note_fields(tree, survey.root(), ""));
  for (const Column& schema : survey.schemas())
    tree.omitted_keys = std::max(tree.omitted_keys, walk.note_fields(tree, described_shape(schema), ""));
}

void omit_any_key(std::span<Column> columns) {
  for (Column& column : columns) {
    if (column.inferred && column.type == ColumnType::structure)
      column.inferred->omitted_keys = OmittedKeys::any;
    omit_any_key(column.fields);
  }
}

Columns with_any_key_omitted(const Columns& current) {
  if (!current.automatic || current.rules == TreeRules::v1) return current;
  Columns next = next_tree(current);
  omit_any_key(next);
  next.omitted_keys = OmittedKeys::any;
  return !is_same_tree(next, current) && validate_columns(next) ? next : current;
}

bool omits_keys(const Column& column) {
  return (column.inferred && column.inferred->omitted_keys != OmittedKeys::none) ||
         std::ranges::any_of(column.fields, omits_keys);
}

bool has_late_fields(const Columns& tree, const Columns& former) {
  // A tree of the first rules has no record.
  return former.rules == TreeRules::v1 || has_late_among(tree, former, former.omitted_keys);
}

}  // namespace queen::lake
