#include <algorithm>

#include "base/invariant.h"
#include "base/message_content.h"
#include "base/time_units.h"
#include "json/pointer.h"
#include "lake/typed/tree_edits.h"
#include "latest_format/change_reader.h"
#include "latest_format/row_key.h"
#include "latest_format/row_layout.h"

namespace queen::latest {
namespace {

std::optional<BytesView> unless_empty(BytesView text) {
  return text.empty() ? std::nullopt : std::optional(text);
}

}  // namespace

RowEncoder::RowEncoder(const RowLayout& layout)
    : layout_(layout),
      has_message_columns_(!layout.columns_with({lake::kKeyFieldId}).empty()),
      extractor_(layout.typed(), layout.kind() == RowKind::message ? std::size(lake::kFixedColumnNames) : 0) {
}

template <class Value>
void RowEncoder::add(Value value) {
  row_.emplace_back(next_leaf_++, std::int16_t{1}).value.emplace<Value>(value);
}

template <class Value>
void RowEncoder::add(std::optional<Value> value) {
  if (value) return add(*value);
  row_.emplace_back(next_leaf_++);
}

const std::vector<lake::LeafCell>& RowEncoder::encode(const Change& change) {
  INVARIANT(!change.is_delete, "a delete has no row");
  row_.clear();
  next_leaf_ = 0;

  if (layout_.kind() == RowKind::message) {
    add_message(change);
  } else {
    const bool are_cells_enough = add_fields(change);
    const bool is_named_by_key = change.partition == text_of_key(change.key, key_text_);
    add(is_named_by_key ? std::nullopt : std::optional(change.partition));
    add(change.ts);
    if (layout_.kind() == RowKind::source) {
      add(static_cast<std::int64_t>(change.gen));
    } else {
      add(std::optional<std::int64_t>(change.schema));
    }
    add(are_cells_enough ? std::nullopt : std::optional(change.fields));
  }

  const auto integers = lake::KeyIntegers::of(change.key);
  add(integers ? std::nullopt : std::optional(change.key));
  add(integers ? std::optional(integers->integer) : std::nullopt);
  add(integers ? integers->uuid_end : std::nullopt);
  return row_;
}

void RowEncoder::add_message(const Change& change) {
  const MessageContent content = MessageContent::of(change.payload);
  const auto message = lake::MessageTexts::of(content, change.fields, change.decoded_key);
  add(change.partition);
  add(static_cast<std::int64_t>(change.offset));
  add(change.transaction_id);
  add(change.ts);
  add(unless_empty(message.json));

  extractor_.extract_message(message, row_);
  next_leaf_ += extractor_.leaves();

  if (has_message_columns_) {
    add(content.key);
    add(content.binary ? std::optional(content.value) : std::nullopt);
    add(content.timestamp_ms.transform([](std::int64_t ms) { return ms * kMsUs; }));
    add_headers(content.headers.encoded);
  }
  add(unless_empty(change.decoded_key));
}

void RowEncoder::add_headers(BytesView encoded) {
  constexpr std::int16_t kPresent = 4;  // the list, its repetition, the element and the field
  const std::uint32_t names = next_leaf_++, values = next_leaf_++;
  if (encoded.empty()) {
    row_.insert(row_.end(), {{.leaf = names, .value = {}}, {.leaf = values, .value = {}}});
    return;
  }

  std::int16_t repetition = 0;
  for (const MessageHeader header : MessageHeaders{encoded}) {
    row_.push_back({.leaf = names, .definition = kPresent, .repetition = repetition, .value = header.name});
    row_.push_back({.leaf = values,
                    .definition = header.value ? kPresent : std::int16_t{kPresent - 1},
                    .repetition = std::exchange(repetition, 1),
                    .value = header.value ? lake::Cell(*header.value) : lake::Cell()});
  }
}

// Returns whether RowDecoder can make the fields again from their cells.
bool RowEncoder::add_fields(const Change& change) {
  const bool has_placeholders =
      layout_.kind() == RowKind::debezium && change.fields.starts_with(kPlaceholdersStart);
  BytesView fields = has_placeholders ? take_placeholders(change.fields) : change.fields;

  // A row whose first column is called `schema` must not be taken for an envelope of Kafka Connect.
  if (fields.starts_with(R"({"schema")")) fields = spaced_.assign(" ").append(fields);

  extractor_.extract(fields, row_, {}, {.value = change.schema});
  next_leaf_ += extractor_.leaves();
  if (has_placeholders) add_unknown_to_misfits();
  if (layout_.kind() != RowKind::source) return false;

  const bool has_misfits = !lake::is_null(row_.back().value);
  const bool has_json_nulls = fields.starts_with(kJsonNullsStart);
  if (has_json_nulls) restore_json_nulls(fields);
  return !has_misfits && !has_json_nulls;
}

// Returns the fields without the list of placeholders, and sets `unknown_` to those that no old row has
// filled.
BytesView RowEncoder::take_placeholders(BytesView fields) {
  JsonScanner scanner(fields);
  JsonValue name, names;
  scanner.enter_object();
  unknown_.clear();
  if (!scanner.next_field(name) || !scanner.value(names)) return fields;

  for (const JsonValue& column : elements_of(names).value_or(std::vector<JsonValue>())) {
    const std::string path[] = {string_of(column).value_or("")};
    if (!value_at_pointer(fields, path)) unknown_.push_back(lake::pointer_to(path[0]));
  }

  BytesView rest = fields.substr(kJsonNullsStart.size() + names.text.size());
  if (rest.starts_with(',')) rest.remove_prefix(1);
  return without_placeholders_.assign("{").append(rest);
}

// The cells of `_misfits` are the last of the row so far.
void RowEncoder::add_unknown_to_misfits() {
  constexpr std::int16_t kElementPresent = 3;
  const std::uint32_t leaf = next_leaf_ - 1;
  INVARIANT(!row_.empty() && row_.back().leaf == leaf, "a row of Debezium has no _misfits");

  for (const std::string& pointer : unknown_) {
    const bool is_first = lake::is_null(row_.back().value);
    if (is_first) row_.pop_back();
    row_.push_back({.leaf = leaf,
                    .definition = kElementPresent,
                    .repetition = is_first ? std::int16_t{0} : std::int16_t{1},
                    .value = BytesView(pointer)});
  }
}

// Each column of a source has one leaf.
void RowEncoder::restore_json_nulls(BytesView fields) {
  const std::string path[] = {""};
  const auto names = elements_of(value_at_pointer(fields, path).value_or(JsonValue()));

  for (const JsonValue& name : names.value_or(std::vector<JsonValue>())) {
    const auto column = std::ranges::find(layout_.typed(), lake::pointer_to(string_of(name).value_or("")),
                                          &lake::Column::pointer);
    if (column == layout_.typed().end() || column->type != lake::ColumnType::json) continue;

    const auto leaf = static_cast<std::uint32_t>(column - layout_.typed().begin());
    *std::ranges::find(row_, leaf, &lake::LeafCell::leaf) = {
        .leaf = leaf, .definition = 1, .value = BytesView("null")};
  }
}

}  // namespace queen::latest
