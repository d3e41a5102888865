#include "latest_format/row_layout.h"

#include <algorithm>
#include <set>

#include "base/strings.h"
#include "lake/names.h"
#include "lake/writer_schema.h"

namespace queen::latest {
namespace {

using lake::Column;
using lake::ColumnType;

Column plain_column(std::string_view name, ColumnType type, int id, std::vector<Column> fields = {}) {
  return {.name = std::string(name), .pointer = "", .type = type, .id = id, .fields = std::move(fields)};
}

// The names that engines give to columns of their own begin with an underscore, and so do ours.
bool is_usable_name(std::string_view name) {
  constexpr std::string_view kTaken[] = {"_misfits", "_file", "_pos", "_partition", "_spec_id", "_deleted"};
  return !name.empty() && !is_digit(name.front()) && is_alphanumeric_or(name, "_") &&
         !lower_ascii(name).starts_with("_queen_") && !std::ranges::contains(kTaken, lower_ascii(name));
}

// A column keeps its name if every reader can use it. The others are named afterwards, so that none of them
// takes such a name.
lake::Columns columns_of_source(const Shape& shape) {
  lake::Columns columns = lake::next_tree({});
  columns.rules = lake::TreeRules::v2;
  std::vector<Column> named;
  std::set<std::string> folded;
  for (const SourceColumn& source : shape.columns) {
    Column& column = columns.emplace_back(column_of(source));
    column.id = source.id;
    if (source.is_array) column.fields.front().id = source.id + 1;

    if (!is_usable_name(source.name) || !folded.insert(lower_ascii(source.name)).second) continue;
    column.name = source.name;
    named.push_back(column);
  }

  for (std::size_t i = 0; i < columns.size(); ++i) {
    if (!columns[i].name.empty()) continue;
    columns[i].name = lake::name_for(shape.columns[i].name, named, /*at_top=*/false);
    named.push_back(columns[i]);
  }
  return columns;
}

// The fields of `after` take the place of the payload's.
lake::Columns columns_of_debezium(const lake::Columns& tree) {
  constexpr std::string_view kAfter = "/after";
  lake::Columns columns = tree;
  columns.clear();
  columns.overrides = {};
  for (const std::string& path : tree.overrides.ignored)
    if (path.starts_with(std::string(kAfter) + '/'))
      columns.overrides.ignored.push_back(path.substr(kAfter.size()));

  const auto after = std::ranges::find_if(
      tree, [&](const Column& column) { return column.pointer == kAfter && !column.is_text_sibling(); });
  if (after == tree.end()) return columns;

  columns.automatic = after->inferred && after->type == ColumnType::structure;
  if (after->type == ColumnType::structure) {
    columns.assign(after->fields.begin(), after->fields.end());
  } else {
    columns.emplace_back(*after).pointer = "";
  }
  return columns;
}

std::vector<Column> message_columns() {
  using enum ColumnType;
  const Column header = plain_column("element", structure, lake::kHeaderFieldId,
                                     {plain_column("name", string, lake::kHeaderNameFieldId),
                                      plain_column("value", binary, lake::kHeaderValueFieldId)});
  return {plain_column("_key", binary, lake::kKeyFieldId),
          plain_column("_value", binary, lake::kValueFieldId),
          plain_column("_timestamp", timestamp, lake::kTimestampFieldId),
          plain_column("_headers", list, lake::kHeadersFieldId, {header})};
}

// A refresh encodes only the row groups that it touches. But a query pays for each group, and for each of its
// leaves in the footer, so a wide file has fewer.
std::uint64_t group_rows_of(std::span<const Column> columns, std::uint64_t file_rows) {
  constexpr std::uint64_t kGroupsMin = 2, kGroupsMax = 4, kUsualChunks = 200;
  const auto groups =
      std::clamp<std::uint64_t>(kUsualChunks / lake::count_leaves(columns), kGroupsMin, kGroupsMax);
  return (file_rows + groups - 1) / groups;
}

}  // namespace

Column column_of(const machine::CheckedColumn& column) {
  Column type = lake::schema_leaf(ColumnType::string);
  if (column.type == "decimal") {
    type = lake::schema_decimal(1, 0);
  } else if (Column parsed = type; lake::parse_type(column.type, parsed) && parsed.is_leaf()) {
    type = parsed;
  }
  return lake::schema_field(column.name,
                            column.is_array ? lake::schema_list(std::move(type)) : std::move(type));
}

Result<RowLayout> RowLayout::of(const Shape& shape, lake::Codec codec, std::uint64_t file_rows) {
  using enum ColumnType;
  RowLayout layout;
  layout.kind_ = shape.kind;
  if (shape.kind == RowKind::source) {
    layout.typed_ = columns_of_source(shape);
  } else {
    auto tree = lake::parse_columns(shape.tree);
    if (!tree) return Error{Errc::corrupt, tree.error().what};
    const lake::Columns shown = lake::with_table_names(*std::move(tree));
    layout.typed_ = shape.kind == RowKind::debezium ? columns_of_debezium(shown) : shown;
  }

  // RowEncoder adds the cells in this order.
  const bool is_message = shape.kind == RowKind::message;
  std::vector<Column>& columns = layout.schema_.columns;
  if (is_message)
    for (const ColumnType type : {string, int64, string, timestamp, json})
      columns.push_back(
          plain_column(lake::kFixedColumnNames[columns.size()], type, static_cast<int>(columns.size()) + 1));
  columns.insert(columns.end(), layout.typed_.begin(), layout.typed_.end());
  columns.push_back(lake::misfits_column());
  if (is_message && shape.message_columns) std::ranges::move(message_columns(), std::back_inserter(columns));
  layout.schema_.first_hidden = columns.size();

  if (is_message) {
    columns.push_back(plain_column("_queen_decoded_key", string, lake::kDecodedKeyFieldId));
  } else {
    columns.push_back(plain_column("_queen_partition", string, lake::kPartitionFieldId));
    columns.push_back(plain_column("_queen_ts", timestamp, lake::kTsFieldId));
    columns.push_back(shape.kind == RowKind::source ? plain_column("_queen_gen", int64, kGenFieldId)
                                                    : plain_column("_queen_schema", int64, kSchemaFieldId));
    columns.push_back(plain_column("_queen_fields", json, kFieldsFieldId));
  }
  columns.push_back(plain_column("_queen_key", binary, kRowKeyFieldId));
  columns.push_back(plain_column("_queen_integer_key", int64, kIntegerKeyFieldId));
  columns.push_back(plain_column("_queen_uuid_end", int64, kUuidEndFieldId));

  layout.schema_.sorted_by = {
      .bytes = kRowKeyFieldId, .integer = kIntegerKeyFieldId, .uuid_end = kUuidEndFieldId};
  layout.schema_.codec = codec;
  layout.schema_.group_rows = group_rows_of(columns, file_rows);
  return layout;
}

std::vector<Column> RowLayout::visible(bool shows_misfits) const {
  std::vector<Column> columns(schema_.columns.begin(),
                              schema_.columns.begin() + static_cast<std::ptrdiff_t>(schema_.first_hidden));
  if (kind_ != RowKind::message && !shows_misfits && !typed_.empty()) columns.pop_back();
  return columns;
}

std::vector<Column> RowLayout::columns_with(std::initializer_list<int> ids) const {
  std::vector<Column> columns;
  for (const int id : ids)
    if (const auto found = std::ranges::find(schema_.columns, id, &Column::id);
        found != schema_.columns.end())
      columns.push_back(*found);
  return columns;
}

}  // namespace queen::latest
