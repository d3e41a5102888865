#include "latest_format/shapes.h"

#include <algorithm>
#include <tuple>

#include "base/hash.h"
#include "lake/successors.h"
#include "lake/writer_schema.h"
#include "latest_format/row_layout.h"
#include "wire/json.h"

namespace queen::latest {
namespace {

using lake::Column;

// A table is published only once all its files have the new columns, so it never shows a successor as such.
lake::Columns final_columns(const lake::Columns& history) {
  lake::Columns columns = history.is_tree() ? history : lake::next_tree(history);
  for (int revision = 0; revision != columns.revision;) {
    revision = columns.revision;
    columns = lake::promote_successors(columns, [](const Column&) { return true; });
  }
  return columns;
}

// MongoDB's connector sends `after` as text, which has no fields to make a row of.
bool has_debezium_events(const lake::Columns& columns) {
  const auto find = [](std::span<const Column> among, std::string_view pointer) {
    const auto found = std::ranges::find(among, pointer, &Column::pointer);
    return found != among.end() ? &*found : nullptr;
  };
  const Column* source = find(columns, "/source");
  const Column* row = find(columns, "/after") != nullptr ? find(columns, "/after") : find(columns, "/before");
  return find(columns, "/op") != nullptr && source != nullptr &&
         find(source->fields, "/connector") != nullptr && row != nullptr && !row->is_leaf();
}

// What inference only remembers for itself has no effect on a cell.
bool converts_alike(Column one, Column other) {
  for (Column* column : {&one, &other}) {
    column->fields.clear();
    if (!column->inferred) continue;
    column->inferred->held = {};
    column->inferred->narrowest = column->inferred->widest = 0;
    column->inferred->omitted_keys = lake::OmittedKeys::none;
  }
  return one == other;
}

// Returns whether `next` has all of `former`, unchanged.
bool extends(std::span<const Column> next, std::span<const Column> former) {
  return std::ranges::all_of(former, [&next](const Column& column) {
    const auto same = std::ranges::find(next, column.id, &Column::id);
    return same != next.end() && converts_alike(*same, column) && extends(same->fields, column.fields);
  });
}

// Returns nullopt if the two give every row the same cells. A row that has a value for a new column had a
// misfit before, unless the history table has to be filled too.
std::optional<Reshaping> reshaping_between(const RowLayout& former, const RowLayout& next) {
  const lake::Columns &before = former.typed(), &after = next.typed();
  const auto rules_of = [](const lake::Columns& columns) {
    return std::tie(columns.fill_before, columns.overrides, columns.automatic, columns.rules);
  };
  if (rules_of(before) != rules_of(after) || !extends(after, before)) return Reshaping::all_files;

  if (extends(before, after) && before.refill_before == after.refill_before &&
      former.schema().columns.size() == next.schema().columns.size())
    return std::nullopt;
  return next.kind() == RowKind::source ? Reshaping::none : Reshaping::files_with_misfits;
}

}  // namespace

std::uint64_t basis_of(const ShapeOrigin& origin) {
  if (origin.source != nullptr) return xxh3_64(wire::to_json(origin.source->columns));
  return 2 * static_cast<std::uint64_t>(origin.history->columns.revision) +
         (origin.history->message_columns ? 1 : 0);
}

ShapeFinder::ShapeFinder(const Definition& definition, const ShapeOrigin& origin, std::optional<Shape> former)
    : former_(std::move(former)) {
  if (origin.source == nullptr) {
    const lake::Columns columns = final_columns(origin.history->columns);
    const bool is_debezium = definition.key == KeyKind::key && has_debezium_events(columns);
    next_.kind = former_ ? former_->kind : is_debezium ? RowKind::debezium : RowKind::message;
    has_found_debezium_ = is_debezium && next_.kind == RowKind::message &&
                          !has_debezium_events(lake::parse_columns(former_->tree).value_or(lake::Columns()));
    next_.tree = lake::encode_columns(columns);
    next_.message_columns = origin.history->message_columns;
    return;
  }

  next_.kind = RowKind::source;
  std::vector<Column> fields;
  for (const machine::CheckedColumn& column : origin.source->columns) {
    next_.columns.push_back({column});
    fields.push_back(column_of(column));
    if (column.type == "decimal")
      announced_.open_decimals.insert(fields.back().pointer + (column.is_array ? "/*" : ""));
  }
  announced_.payload = lake::schema_struct(std::move(fields));
  decimals_ = lake::OpenDecimals(announced_);
}

// A column keeps its id as long as it keeps its name and type.
std::vector<SourceColumn> ShapeFinder::source_columns(int& last_field_id) const {
  const std::vector<SourceColumn> before = former_ ? former_->columns : std::vector<SourceColumn>();
  lake::Columns present;
  for (const SourceColumn& column : before) present.emplace_back(column_of(column)).id = column.id;
  const Column sized = decimals_.sized(announced_.payload, present);

  std::vector<SourceColumn> columns = next_.columns;
  for (std::size_t i = 0; i < columns.size(); ++i) {
    SourceColumn& column = columns[i];

    // An open decimal whose values made it text stays so, because the older rows still have them.
    const auto named = std::ranges::find(before, column.name, &SourceColumn::name);
    const bool stays_text = column.type == "decimal" && named != before.end() && named->type == "string";
    const Column& leaf = column.is_array ? sized.fields[i].fields.front() : sized.fields[i];
    column.type = stays_text ? named->type : lake::type_name(leaf);

    const auto same = std::ranges::find_if(before, [&](const machine::CheckedColumn& old) {
      return old == static_cast<const machine::CheckedColumn&>(column);
    });
    column.id = same != before.end() ? same->id : last_field_id + 1;
    last_field_id = std::max(last_field_id, column.id + 1);
  }
  return columns;
}

NextShape ShapeFinder::finish(int new_id) const {
  Shape shape = next_;
  shape.id = new_id;
  if (shape.kind == RowKind::source) {
    shape.last_field_id = former_ ? former_->last_field_id : kFirstSourceFieldId - 1;
    shape.columns = source_columns(shape.last_field_id);
  }
  if (!former_) return {.shape = std::move(shape)};

  const auto before = RowLayout::of(*former_, lake::Codec::zstd),
             after = RowLayout::of(shape, lake::Codec::zstd);
  const auto reshaping = before && after ? reshaping_between(*before, *after) : Reshaping::all_files;
  if (!reshaping && shape.columns == former_->columns) return {.shape = *former_};
  return {.shape = std::move(shape), .reshaping = reshaping.value_or(Reshaping::none)};
}

}  // namespace queen::latest
