#include <fmt/format.h>

#include <algorithm>
#include <cmath>

#include "base/message_content.h"
#include "base/text.h"
#include "base/time_units.h"
#include "json/writer.h"
#include "lake/typed/decimal.h"
#include "lake/typed/tree_edits.h"
#include "latest_format/row_key.h"
#include "latest_format/row_layout.h"

namespace queen::latest {
namespace {

using lake::Cell;

BytesView bytes_in(const Cell& cell) {
  const auto* bytes = std::get_if<BytesView>(&cell);
  return bytes != nullptr ? *bytes : BytesView();
}

std::int64_t number_in(const Cell& cell) {
  if (const auto* narrow = std::get_if<std::int32_t>(&cell)) return *narrow;
  const auto* wide = std::get_if<std::int64_t>(&cell);
  return wide != nullptr ? *wide : 0;
}

std::string decimal_text(const Cell& cell, int scale) {
  const lake::Int128 unscaled =
      bytes_in(cell).empty() ? number_in(cell) : lake::from_big_endian(bytes_in(cell));
  std::string digits = fmt::format("{:0{}}", unscaled < 0 ? -unscaled : unscaled, scale + 1);
  if (scale > 0) digits.insert(digits.size() - static_cast<std::size_t>(scale), ".");
  return unscaled < 0 ? "-" + digits : digits;
}

template <class Floating>
void write_floating(JsonWriter& json, Floating value) {
  if (std::isfinite(value)) {
    json.raw(fmt::format("{}", value));
  } else {
    json.text(std::isnan(value) ? "NaN" : value < 0 ? "-Infinity" : "Infinity");
  }
}

// Writes a value from which the column takes the same cell.
void write_cell(JsonWriter& out, const Cell& cell, const lake::Column& column) {
  using enum lake::ColumnType;
  if (lake::is_null(cell)) {
    out.null();
  } else if (column.type == boolean) {
    out.boolean(std::get<bool>(cell));
  } else if (column.type == int32 || column.type == int64) {
    out.number(number_in(cell));
  } else if (column.type == float32) {
    write_floating(out, std::get<float>(cell));
  } else if (column.type == float64) {
    write_floating(out, std::get<double>(cell));
  } else if (column.type == decimal) {
    out.raw(decimal_text(cell, column.scale));
  } else if (column.type == date) {
    out.text(iso_micros(number_in(cell) * kDayUs).substr(0, sizeof "2031-04-05" - 1));
  } else if (column.type == timestamp || column.type == timestamp_ntz) {
    const std::string text = iso_micros(number_in(cell));
    out.text(std::string_view(text).substr(0, text.size() - (column.type == timestamp ? 0 : 1)));
  } else if (column.type == json) {
    out.raw(bytes_in(cell));
  } else {
    out.text(bytes_in(cell));
  }
}

}  // namespace

RowDecoder::RowDecoder(const RowLayout& layout, std::vector<lake::Column> columns, Part part)
    : layout_(&layout), columns_(std::move(columns)), part_(part) {
  lake::each_column(columns_, [this](const lake::Column& column) {
    if (column.is_leaf()) leaf_ids_.push_back(column.id);
  });
}

Result<RowDecoder> RowDecoder::open(const RowLayout& layout, BytesView file, Part part) {
  using namespace lake;
  std::vector<Column> columns;
  if (part == Part::whole && layout.kind() == RowKind::source)
    columns.assign(layout.typed().begin(), layout.typed().end());

  const std::vector<Column> others =
      part == Part::keys ? layout.columns_with({kRowKeyFieldId, kIntegerKeyFieldId, kUuidEndFieldId})
      : part == Part::labels
          ? layout.columns_with({kRowKeyFieldId, kIntegerKeyFieldId, kUuidEndFieldId, kPartitionFieldId,
                                 kTsFieldId, kGenFieldId, kKeyFieldId})
          : layout.columns_with({kRowKeyFieldId, kIntegerKeyFieldId, kUuidEndFieldId, kPartitionFieldId,
                                 kTsFieldId, kGenFieldId, kSchemaFieldId, kFieldsFieldId, kOffsetFieldId,
                                 kTransactionIdFieldId, kPayloadFieldId, kKeyFieldId, kValueFieldId,
                                 kTimestampFieldId, kHeadersFieldId, kDecodedKeyFieldId});
  columns.insert(columns.end(), others.begin(), others.end());

  RowDecoder decoder(layout, std::move(columns), part);
  auto reader = PlainReader::open(file, decoder.columns_);
  if (!reader) return std::move(reader).error();
  decoder.reader_ = *std::move(reader);
  return decoder;
}

Result<Change> RowDecoder::read(std::uint64_t index) {
  if (const Status read = reader_->read(index, row_); !read) return read.error();

  Change change;
  lake::KeyIntegers key;
  std::optional<BytesView> partition;
  for (const lake::LeafCell& cell : row_) {
    if (lake::is_null(cell.value)) continue;
    const int id = leaf_ids_[cell.leaf];
    if (id == kRowKeyFieldId) change.key = bytes_in(cell.value);
    if (id == kIntegerKeyFieldId) key.integer = number_in(cell.value);
    if (id == kUuidEndFieldId) key.uuid_end = number_in(cell.value);
    if (id == kIntegerKeyFieldId || id == kUuidEndFieldId) change.key = key.key(key_storage_);
    if (id == lake::kPartitionFieldId) partition = bytes_in(cell.value);
    if (id == lake::kKeyFieldId) change.message_key = bytes_in(cell.value);
    if (id == lake::kTsFieldId) change.ts = number_in(cell.value);
    if (id == kGenFieldId) change.gen = static_cast<std::uint64_t>(number_in(cell.value));
    if (id == kSchemaFieldId) change.schema = static_cast<std::uint32_t>(number_in(cell.value));
    if (id == kFieldsFieldId) change.fields = bytes_in(cell.value);
  }
  if (part_ != Part::keys) change.partition = partition ? *partition : text_of_key(change.key, key_text_);
  if (part_ != Part::whole || !change.fields.empty()) return change;

  text_.clear();
  if (layout_->kind() == RowKind::message) {
    read_message(change);
  } else {
    write_fields();
    change.fields = text_;
  }
  return change;
}

void RowDecoder::read_message(Change& change) {
  MessageContent content;
  BytesView json;
  std::vector<MessageHeader> headers;
  std::size_t header_values = 0;

  for (const lake::LeafCell& cell : row_) {
    const int id = leaf_ids_[cell.leaf];
    if (id == lake::kHeaderValueFieldId) ++header_values;
    if (lake::is_null(cell.value)) continue;

    const BytesView bytes = bytes_in(cell.value);
    if (id == lake::kOffsetFieldId) change.offset = static_cast<std::uint64_t>(number_in(cell.value));
    if (id == lake::kTransactionIdFieldId) change.transaction_id = bytes;
    if (id == lake::kPayloadFieldId) json = bytes;
    if (id == lake::kDecodedKeyFieldId) change.decoded_key = bytes;
    if (id == lake::kKeyFieldId) content.key = bytes;
    if (id == lake::kValueFieldId) content = {.value = bytes, .binary = true, .key = content.key};
    if (id == lake::kTimestampFieldId) content.timestamp_ms = number_in(cell.value) / kMsUs;
    if (id == lake::kHeaderNameFieldId) headers.push_back({.name = bytes, .value = {}});
    if (id == lake::kHeaderValueFieldId && header_values <= headers.size())
      headers[header_values - 1].value = bytes;
  }

  Bytes encoded_headers;
  for (const MessageHeader& header : headers) append_header(encoded_headers, header);
  content.headers = {encoded_headers};
  (content.binary ? change.fields : content.value) = json;
  content.append_to(text_);
  change.payload = text_;
}

// Each column of a source has one leaf, which is either the column or the element of its list.
void RowDecoder::write_fields() {
  constexpr std::int16_t kNullList = 0, kEmptyList = 1;
  JsonWriter json(text_);
  json.open('{');

  auto cell = row_.begin();
  for (const lake::Column& column : layout_->typed()) {
    json.key(lake::key_of(column));
    if (column.is_leaf() || cell->definition == kNullList) {
      write_cell(json, (cell++)->value, column);
      continue;
    }

    json.open('[');
    for (const std::uint32_t leaf = cell->leaf; cell->leaf == leaf; ++cell)
      if (cell->definition != kEmptyList) write_cell(json, cell->value, column.fields.front());
    json.close(']');
  }
  json.close('}');
}

}  // namespace queen::latest
