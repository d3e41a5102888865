// Reads Queen's Parquet objects row by row with libparquet, buffering one page per column.
#include <arrow/io/memory.h>
#include <arrow/memory_pool.h>
#include <fmt/format.h>
#include <parquet/column_reader.h>

#include <utility>

#include "base/time_units.h"
#include "lake/detail/readers.h"
#include "lake/detail/record_rules.h"
#include "lake/parquet/exceptions.h"
#include "lake/parquet/footer.h"
#include "lake/parquet/headers.h"
#include "lake/parquet/schema.h"
#include "lake/statistics.h"
#include "lake/typed/extractor.h"

namespace queen::lake {
namespace {

template <class Reader, class Convert = std::identity>
Cell read_as(parquet::ColumnReader& reader, const Convert& to_cell = {}) {
  typename Reader::T value{};
  std::int16_t level = 0;
  std::int64_t values = 0;
  if (static_cast<Reader&>(reader).ReadBatch(1, &level, nullptr, &value, &values) != 1 ||
      (values == 0 && reader.descr()->max_definition_level() == 0))
    throw parquet::ParquetException("column ", reader.descr()->name(), " has fewer values than rows");
  return values == 0 ? Cell() : Cell(to_cell(value));
}

// The result borrows from `reader` until its next use.
Cell read_cell(parquet::ColumnReader& reader) {
  switch (reader.type()) {
    case parquet::Type::BOOLEAN:
      return read_as<parquet::BoolReader>(reader);
    case parquet::Type::INT32:
      return read_as<parquet::Int32Reader>(reader);
    case parquet::Type::INT64:
      return read_as<parquet::Int64Reader>(reader);
    case parquet::Type::DOUBLE:
      return read_as<parquet::DoubleReader>(reader);
    case parquet::Type::FIXED_LEN_BYTE_ARRAY:
      return read_as<parquet::FixedLenByteArrayReader>(reader, [&](parquet::FixedLenByteArray value) {
        return BytesView(reinterpret_cast<const char*>(value.ptr),
                         static_cast<std::size_t>(reader.descr()->type_length()));
      });
    default:
      return read_as<parquet::ByteArrayReader>(reader,
                                               [](parquet::ByteArray value) { return BytesView(value); });
  }
}

// What a RowReader reads after the fixed columns.
enum class OtherColumns : bool { typed, message };

// A row has one cell for each leaf, except that the cell of the header names has all its headers.
class RowReader {
 public:
  RowReader(BytesView object, Footer footer, OtherColumns others, std::int64_t memory_bytes_max)
      : object_(object), footer_(std::move(footer)), pool_(arrow::system_memory_pool(), memory_bytes_max) {
    for (int i = 0; i < footer_.metadata->num_columns(); ++i) {
      const int id = footer_.metadata->schema()->Column(i)->schema_node()->field_id();
      if (id <= kPayloadFieldId || (id >= kKeyFieldId) == (others == OtherColumns::message))
        leaves_.push_back(i);
    }
  }

  // Returns no cells at the end. They are valid until the next call. Throws if a page is damaged.
  std::span<const Cell> next() {
    if (rows_left_ == 0) {
      close_row_group();
      if (next_group_ == footer_.metadata->num_row_groups()) return {};
      open_row_group(*footer_.metadata->RowGroup(next_group_++));
    }
    row_.clear();
    for (const auto& chunk : std::span(chunks_).first(chunks_.size() - (headers_ ? 2 : 0)))
      row_.push_back(read_cell(*chunk));
    if (headers_) row_.emplace_back(headers_->next().encoded);
    --rows_left_;
    return row_;
  }

 private:
  void open_row_group(const parquet::RowGroupMetaData& group) {
    rows_left_ = group.num_rows();
    for (const int i : leaves_) {
      const auto chunk = group.ColumnChunk(i);
      const parquet::ColumnDescriptor* column = group.schema()->Column(i);
      const BytesView bytes = object_.substr(static_cast<std::size_t>(start_of(*chunk)),
                                             static_cast<std::size_t>(chunk->total_compressed_size()));
      auto stream = std::make_shared<arrow::io::BufferReader>(std::make_shared<arrow::Buffer>(bytes));
      auto pages = parquet::PageReader::Open(std::move(stream), chunk->num_values(), chunk->compression(),
                                             reader_properties(&pool_), *column);
      chunks_.push_back(parquet::ColumnReader::Make(column, std::move(pages), &pool_));
    }
    if (chunks_.back()->descr()->max_repetition_level() > 0)
      headers_ = std::make_unique<HeaderColumnReader>(*chunks_[chunks_.size() - 2], *chunks_.back());
  }

  void close_row_group() {
    for (const auto& chunk : chunks_)
      if (chunk->HasNext())
        throw parquet::ParquetException("column ", chunk->descr()->name(), " has more values than rows");
    if (headers_ && !headers_->at_end())
      throw parquet::ParquetException("column _headers has more values than rows");
    headers_.reset();
    chunks_.clear();
  }

  const BytesView object_;
  const Footer footer_;
  arrow::CappedMemoryPool pool_;  // bounds decompression, whatever size a page declares
  std::vector<std::shared_ptr<parquet::ColumnReader>> chunks_;
  std::unique_ptr<HeaderColumnReader> headers_;  // reads the last two chunks
  std::vector<int> leaves_;                      // the index of each chunk in the schema
  std::vector<Cell> row_;
  int next_group_ = 0;
  std::int64_t rows_left_ = 0;
};

// Field ids count from 1, in the order of the schema.
template <class T>
T field_of(std::span<const Cell> row, int field_id) {
  return std::get<T>(row[static_cast<std::size_t>(field_id - 1)]);
}

std::optional<BytesView> payload_of(std::span<const Cell> row) {
  if (is_null(row[kPayloadFieldId - 1])) return std::nullopt;
  return field_of<BytesView>(row, kPayloadFieldId);
}

Result<std::optional<Bytes>> payload_of_row(std::span<const Cell> row) {
  MessageContent content{.value = payload_of(row).value_or("")};
  const std::span<const Cell> leaves = row.subspan(std::size(kFixedColumnNames));
  if (leaves.empty()) return joined_payload(content);
  if (const auto* value = std::get_if<BytesView>(&leaves[kValueLeaf])) {
    if (payload_of(row)) return Error{Errc::corrupt, "a record has both payload and _value"};
    content = {.value = *value, .binary = true};
  }
  if (const auto* key = std::get_if<BytesView>(&leaves[kKeyLeaf])) content.key = *key;
  if (const auto* us = std::get_if<std::int64_t>(&leaves[kTimestampLeaf])) content.timestamp_ms = *us / kMsUs;
  content.headers.encoded = std::get<BytesView>(leaves[kHeaderNameLeaf]);
  return joined_payload(content);
}

class ParquetReader final : public RecordReader {
 public:
  ParquetReader(BytesView object, Footer footer, std::int64_t memory_bytes_max)
      : rows_(object, std::move(footer), OtherColumns::message, memory_bytes_max) {}

  Result<std::optional<ReadRecord>> next() override {
    if (failed_) return *failed_;
    auto record = catch_parquet(Errc::corrupt, [&] { return read_record(); });
    if (!record) failed_ = record.error();
    return record;
  }

 private:
  Result<std::optional<ReadRecord>> read_record() {
    const std::span<const Cell> row = rows_.next();
    if (row.empty()) return std::nullopt;
    const auto offset = field_of<std::int64_t>(row, kOffsetFieldId);
    if (offset < 0) return Error{Errc::corrupt, fmt::format("negative record offset {}", offset)};
    auto payload = payload_of_row(row);
    if (!payload) return std::move(payload).error();
    return ReadRecord{std::string(field_of<BytesView>(row, kPartitionFieldId)),
                      static_cast<std::uint64_t>(offset),
                      std::string(field_of<BytesView>(row, kTransactionIdFieldId)),
                      field_of<std::int64_t>(row, kTsFieldId), *std::move(payload)};
  }

  RowReader rows_;
  std::optional<Error> failed_;
};

// Also checks that the chunks fill the object between the magic and the footer.
Result<Footer> footer_of_object(BytesView object) {
  auto footer = read_footer(object);
  if (!footer) return footer;
  if (!object.starts_with(kMagic)) return Error{Errc::corrupt, "not a Parquet file: missing PAR1 magic"};
  const std::size_t footer_start = object.size() - *footer_bytes(object);
  if (static_cast<std::size_t>(footer->pages_end) != footer_start)
    return Error{Errc::corrupt, fmt::format("Parquet pages end at byte {}, but the footer starts at byte {}",
                                            footer->pages_end, footer_start)};
  return footer;
}

Status compare_typed_values(BytesView object, const Footer& footer) {
  const Columns& columns = footer.typed_columns;
  RowReader rows(object, footer, OtherColumns::typed, kReaderBytesMax);
  Extractor extractor(columns);
  std::vector<Cell> expected(columns.size());
  for (auto row = rows.next(); !row.empty(); row = rows.next()) {
    extractor.extract(payload_of(row).value_or(""), expected);
    const auto differs = std::ranges::mismatch(expected, row.last(columns.size())).in1;
    if (differs == expected.end()) continue;
    return Error{Errc::corrupt,
                 fmt::format("column {} of partition {} offset {} does not match the payload",
                             columns[static_cast<std::size_t>(differs - expected.begin())].name,
                             field_of<BytesView>(row, kPartitionFieldId),
                             field_of<std::int64_t>(row, kOffsetFieldId))};
  }
  return {};
}

}  // namespace

Result<std::unique_ptr<RecordReader>> open_parquet(BytesView object, std::int64_t memory_bytes_max) {
  auto footer = footer_of_object(object);
  if (!footer) return std::move(footer).error();
  return std::unique_ptr<RecordReader>(
      std::make_unique<ParquetReader>(object, *std::move(footer), memory_bytes_max));
}

Status verify_typed_values(BytesView object) {
  const auto footer = footer_of_object(object);
  if (!footer) return footer.error();
  if (footer->typed_columns.empty()) return {};
  return catch_parquet(Errc::corrupt, [&] { return compare_typed_values(object, *footer); });
}

}  // namespace queen::lake
