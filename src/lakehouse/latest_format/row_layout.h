// The columns of a latest table's files, and the conversion between a change and its row.
//
// A file has the columns of the Iceberg schema, and after them those that only the writer reads: a row's key,
// and what erasures and markers select it by.
//
// Cells are made from the message's JSON, and not taken from the history table. That has the types which hold
// all values there have ever been, and lacks columns that an operator has dropped. A row can also be turned
// back into a change, which is how it gets other columns. That needs its JSON. A message's row has it in
// `payload`. A source's row is put together from its cells, unless those lack a value. Any other keeps it in
// `_queen_fields`.
#pragma once

#include <memory>
#include <vector>

#include "lake/plain_file.h"
#include "lake/typed/extractor.h"
#include "latest_format/change.h"
#include "latest_format/documents.h"

namespace queen::latest {

inline constexpr int kRowKeyFieldId = 90, kGenFieldId = 91, kSchemaFieldId = 92, kFieldsFieldId = 93;
inline constexpr int kIntegerKeyFieldId = 94, kUuidEndFieldId = 95;
inline constexpr int kFirstSourceFieldId = 1000;

// Immutable.
class RowLayout {
 public:
  // `file_rows` is how many a new file has. Errors: corrupt.
  static Result<RowLayout> of(const Shape& shape, lake::Codec codec, std::uint64_t file_rows = 1 << 20);

  RowKind kind() const { return kind_; }
  const lake::PlainSchema& schema() const { return schema_; }
  // The columns of the Iceberg schema. A message's row always has `_misfits`.
  std::vector<lake::Column> visible(bool shows_misfits) const;
  // The columns that are taken from the JSON.
  const lake::Columns& typed() const { return typed_; }
  // Returns the top-level columns with these ids, in that order, as far as the files have them.
  std::vector<lake::Column> columns_with(std::initializer_list<int> ids) const;

 private:
  RowKind kind_ = RowKind::message;
  lake::Columns typed_;
  lake::PlainSchema schema_;
};

// `layout` outlives each of these classes. They are not thread-safe.

class RowEncoder {
 public:
  explicit RowEncoder(const RowLayout& layout);
  // Returns the cells of the change's row. They borrow from it and, until the next call, from this object.
  const std::vector<lake::LeafCell>& encode(const Change& change);

 private:
  template <class Value>
  void add(Value value);
  template <class Value>
  void add(std::optional<Value> value);
  void add_message(const Change& change);
  void add_headers(BytesView encoded);
  bool add_fields(const Change& change);
  void restore_json_nulls(BytesView fields);
  BytesView take_placeholders(BytesView fields);
  void add_unknown_to_misfits();

  const RowLayout& layout_;
  const bool has_message_columns_;
  lake::Extractor extractor_;
  std::vector<lake::LeafCell> row_;
  std::uint32_t next_leaf_ = 0;
  Bytes spaced_, key_text_, without_placeholders_;
  std::vector<std::string> unknown_;  // the pointers of the row's values that no event has had
};

class RowDecoder {
 public:
  // With `labels`, a change has only its key, partition, time, generation and message key; with `keys`, only
  // the first.
  enum class Part : std::uint8_t { keys, labels, whole };
  // `file` must outlive it. Errors, also of read(): as in lake/plain_file.h.
  static Result<RowDecoder> open(const RowLayout& layout, BytesView file, Part part);

  std::uint64_t rows() const { return reader_->rows(); }
  // Returns the row `index` as a change that would make it, which is valid until the next call. Indexes
  // ascend.
  Result<Change> read(std::uint64_t index);

 private:
  RowDecoder(const RowLayout& layout, std::vector<lake::Column> columns, Part part);
  void read_message(Change& change);
  void write_fields();

  const RowLayout* layout_;
  std::vector<lake::Column> columns_;
  std::vector<int> leaf_ids_;
  Part part_;
  std::unique_ptr<lake::PlainReader> reader_;
  std::vector<lake::LeafCell> row_;
  // What the change borrows from, besides the cells.
  Bytes text_, key_text_;
  lake::KeyIntegers::Storage key_storage_ = {};
};

// Returns the type of a source's column, without a name and an id. An open decimal is `decimal(1,0)`.
lake::Column column_of(const machine::CheckedColumn& column);

}  // namespace queen::latest
