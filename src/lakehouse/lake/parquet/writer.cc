// Turns records into rows and decides where batches and row groups end (docs/formats/lake.md, "Parquet").
// Those boundaries depend on the records alone, which makes the output deterministic.
#include <arrow/io/interfaces.h>
#include <arrow/memory_pool.h>
#include <arrow/util/key_value_metadata.h>
#include <fmt/format.h>
#include <parquet/column_writer.h>
#include <parquet/file_writer.h>
#include <parquet/parquet_version.h>
#include <parquet/statistics.h>

#include <algorithm>
#include <deque>
#include <limits>
#include <memory>
#include <span>
#include <utility>

#include "base/invariant.h"
#include "base/time_units.h"
#include "lake/detail/object_capacity.h"
#include "lake/detail/record_rules.h"
#include "lake/detail/writers.h"
#include "lake/detail/zstd_parameters.h"
#include "lake/parquet/bounds.h"
#include "lake/parquet/exceptions.h"
#include "lake/parquet/headers.h"
#include "lake/parquet/limits.h"
#include "lake/parquet/schema.h"
#include "lake/record_writer.h"
#include "lake/typed/cell.h"
#include "lake/typed/extractor.h"

namespace queen::lake {
namespace {

// Writes to Bytes, which saves a copy of the finished object.
class BytesStream final : public arrow::io::OutputStream {
 public:
  using arrow::io::OutputStream::Write;
  arrow::Status Write(const void* data, std::int64_t size) override {
    reserve_for(bytes_, static_cast<std::size_t>(size));
    bytes_.append(static_cast<const char*>(data), static_cast<std::size_t>(size));
    return arrow::Status::OK();
  }
  arrow::Result<std::int64_t> Tell() const override { return static_cast<std::int64_t>(bytes_.size()); }
  arrow::Status Close() override { return arrow::Status::OK(); }
  bool closed() const override { return false; }
  std::size_t size() const { return bytes_.size(); }
  void reserve(std::size_t size) { bytes_.reserve(size); }
  Bytes take() { return std::move(bytes_); }

 private:
  Bytes bytes_{kMagic};
};

bool is_typed_column(const parquet::ColumnDescriptor& column) {
  return is_typed_field_id(column.schema_node()->field_id());
}

// Everything that affects the output is set, so that it does not follow libparquet's defaults.
std::shared_ptr<parquet::WriterProperties> writer_properties(Codec codec, const Origin& origin,
                                                             const parquet::SchemaDescriptor& schema,
                                                             const ParquetLayout& layout) {
  parquet::WriterProperties::Builder builder;
  builder.memory_pool(arrow::system_memory_pool())
      ->created_by(fmt::format("queen-s3 version {} (build {})", origin.product_version, kWriterGeneration))
      ->version(parquet::ParquetVersion::PARQUET_2_6)
      ->data_page_version(parquet::ParquetDataPageVersion::V1)
      ->compression(codec == Codec::zstd ? parquet::Compression::ZSTD : parquet::Compression::SNAPPY)
      ->write_batch_size(kPageRowsMax)
      ->max_rows_per_page(kPageRowsMax)
      ->data_pagesize(kPageBytesMax - kBatchBytesMax)  // it is checked after each batch
      ->dictionary_pagesize_limit(kDictionaryBytesMax)
      ->disable_dictionary()
      ->encoding(parquet::Encoding::PLAIN)
      ->enable_statistics()
      ->set_size_statistics_level(parquet::SizeStatisticsLevel::None)
      ->disable_write_page_index()
      ->disable_page_checksum();
  // Older libraries cannot be asked for the checksum of a zstd frame.
  if (layout.ranged || (codec == Codec::zstd && PARQUET_VERSION_MAJOR < 25)) builder.enable_page_checksum();
  for (int i = 0; i < schema.num_columns(); ++i) {
    const parquet::ColumnDescriptor& column = *schema.Column(i);
    const int id = column.schema_node()->field_id();
    if (id == kOffsetFieldId || id == kTsFieldId)
      builder.encoding(column.path(), parquet::Encoding::DELTA_BINARY_PACKED);
    const parquet::Type::type type = column.physical_type();
    const bool typed_and_repetitive =
        is_typed_column(column) && type != parquet::Type::DOUBLE && type != parquet::Type::BOOLEAN;
    if (id == kPartitionFieldId || id == kKeyFieldId || id == kHeaderNameFieldId || id == kProducerFieldId ||
        id == kIncarnationFieldId || typed_and_repetitive)
      builder.enable_dictionary(column.path());
    if (type == parquet::Type::BYTE_ARRAY) builder.disable_statistics(column.path());  // see ChunkWriter
  }
  return builder.build();
}

// Decoded rows hold each value twice, so they get zstd's fastest search for matches.
enum class Effort : bool { normal, low };

std::unique_ptr<parquet::PageWriter> make_page_writer(std::shared_ptr<BytesStream> file,
                                                      const parquet::WriterProperties& properties,
                                                      parquet::ColumnChunkMetaDataBuilder& metadata,
                                                      Effort effort) {
  const auto codec = properties.compression(metadata.descr()->path());
#if PARQUET_VERSION_MAJOR >= 25
  arrow::util::ZstdCodecOptions options;  // Snappy ignores them
  for (const auto& [name, value] : kZstdParameters)
    options.compression_context_params.emplace_back(name, value);
  // On pages this small, smaller match tables compress as well and stay in the processor's cache.
  options.compression_context_params.emplace_back(ZSTD_c_hashLog, 15);
  options.compression_context_params.emplace_back(ZSTD_c_chainLog, 14);
  if (effort == Effort::low) {
    options.compression_context_params.emplace_back(ZSTD_c_strategy, ZSTD_fast);
    options.compression_context_params.emplace_back(ZSTD_c_hashLog, 13);
    options.compression_context_params.emplace_back(ZSTD_c_minMatch, 7);
  }
#else
  arrow::util::CodecOptions options;
  if (codec == parquet::Compression::ZSTD) options.compression_level = effort == Effort::low ? 1 : 3;
#endif
  // The pages are buffered, compressed, until the chunk is closed.
  return parquet::PageWriter::Open(std::move(file), codec, &metadata, /*row_group_ordinal=*/-1,
                                   /*column_chunk_ordinal=*/-1, arrow::system_memory_pool(),
                                   /*buffered_row_group=*/true, nullptr, nullptr,
                                   properties.page_checksum_enabled(), nullptr, nullptr, options);
}

// One column of a batch.
struct ColumnCells {
  std::span<const Cell> batch;
  std::size_t column, columns;
};

// A copy of the cells of one string column. Not movable, because they borrow from `text`.
struct StringBatch {
  explicit StringBatch(const ColumnCells& from) {
    cells.reserve(from.batch.size() / from.columns);
    std::size_t text_bytes = 0;
    for (std::size_t at = from.column; at < from.batch.size(); at += from.columns)
      if (const auto* value = std::get_if<BytesView>(&cells.emplace_back(from.batch[at])))
        text_bytes += value->size();
    text.resize(text_bytes);
    char* copy = text.data();
    for (Cell& cell : cells)
      if (auto* value = std::get_if<BytesView>(&cell)) {
        *value = {copy, value->copy(copy, value->size())};
        copy += value->size();
      }
  }
  StringBatch(const StringBatch&) = delete;

  std::size_t bytes() const { return sizeof *this + text.size() + cells.size() * sizeof(Cell); }

  Bytes text;
  std::vector<Cell> cells;
};

// Writes one column of one row group.
class ChunkWriter {
 public:
  ChunkWriter(std::shared_ptr<BytesStream> file, const parquet::WriterProperties& properties,
              parquet::ColumnChunkMetaDataBuilder& metadata, Effort effort)
      : metadata_(metadata),
        writer_(parquet::ColumnWriter::Make(
            &metadata, make_page_writer(std::move(file), properties, metadata, effort), &properties)) {}

  void write(const ColumnCells& cells) {
    if (is_header_leaf()) return encode_headers(cells);
    if (!defers_) return encode(cells);
    deferred_bytes_ += deferred_.emplace_back(cells).bytes();
    if (deferred_bytes_ >= kDeferredBytesMax) encode_deferred();
  }

  // Appends the chunk to the file and returns its uncompressed size.
  std::int64_t close() {
    encode_deferred();
    if (writer_->type() == parquet::Type::BYTE_ARRAY && !is_header_leaf())
      metadata_.SetStatistics(text_statistics());
    return writer_->Close();
  }

 private:
  bool is_header_leaf() const { return metadata_.descr()->max_repetition_level() > 0; }

  // The cells of both leaves hold all the headers of their row.
  void encode_headers(const ColumnCells& cells) {
    std::vector<MessageHeaders> rows;
    for (std::size_t at = cells.column; at < cells.batch.size(); at += cells.columns)
      rows.push_back({std::get<BytesView>(cells.batch[at])});
    write_headers(*writer_, rows);
  }

  void encode_deferred() {
    for (const StringBatch& batch : deferred_) encode({batch.cells, 0, 1});
    deferred_.clear();
    deferred_bytes_ = 0;
  }

  void encode(const ColumnCells& cells) {
    const auto data_of = [](BytesView bytes) { return reinterpret_cast<const std::uint8_t*>(bytes.data()); };
    switch (writer_->type()) {
      case parquet::Type::BOOLEAN:
        return write_as<parquet::BoolWriter, bool>(cells);
      case parquet::Type::INT32:
        return write_as<parquet::Int32Writer, std::int32_t>(cells);
      case parquet::Type::INT64:
        return write_as<parquet::Int64Writer, std::int64_t>(cells);
      case parquet::Type::DOUBLE:
        return write_as<parquet::DoubleWriter, double>(cells);
      case parquet::Type::FIXED_LEN_BYTE_ARRAY:
        return write_as<parquet::FixedLenByteArrayWriter, BytesView>(
            cells, [&](BytesView bytes) { return parquet::FixedLenByteArray(data_of(bytes)); });
      default:
        return write_as<parquet::ByteArrayWriter, BytesView>(cells, [&](BytesView text) {
          bounds_.update(text);
          return parquet::ByteArray(static_cast<std::uint32_t>(text.size()), data_of(text));
        });
    }
  }

  template <class Writer, class Value, class Convert = std::identity>
  void write_as(const ColumnCells& cells, const Convert& to_parquet = {}) {
    const std::size_t rows = cells.batch.size() / cells.columns;
    const auto values = std::make_unique<typename Writer::T[]>(rows);
    std::vector<std::int16_t> levels(rows);
    std::size_t count = 0;
    for (std::size_t row = 0; row < rows; ++row) {
      const Cell& cell = cells.batch[row * cells.columns + cells.column];
      if (is_null(cell)) continue;
      levels[row] = 1;
      values[count++] = to_parquet(std::get<Value>(cell));
    }
    nulls_ += static_cast<std::int64_t>(rows - count);
    static_cast<Writer&>(*writer_).WriteBatch(static_cast<std::int64_t>(rows), levels.data(), nullptr,
                                              values.get());
  }

  parquet::EncodedStatistics text_statistics() const {
    parquet::EncodedStatistics statistics;
    statistics.set_null_count(nulls_);
    if (!metadata_.descr()->logical_type()->is_string()) return statistics;  // TextBounds needs UTF-8
    if (const Bound min = bounds_.min(); min.value)
      statistics.set_min(*min.value).is_min_value_exact = min.exact;
    if (const Bound max = bounds_.max(); max.value)
      statistics.set_max(*max.value).is_max_value_exact = max.exact;
    return statistics;
  }

  parquet::ColumnChunkMetaDataBuilder& metadata_;
  std::shared_ptr<parquet::ColumnWriter> writer_;
  TextBounds bounds_;
  std::int64_t nulls_ = 0;
  // Compressing the payloads evicts a dictionary of strings from the processor's cache. The batches of a
  // typed string column are therefore encoded many at a time, which does not change the output.
  const bool defers_ = writer_->type() == parquet::Type::BYTE_ARRAY && is_typed_column(*metadata_.descr());
  std::deque<StringBatch> deferred_;
  std::size_t deferred_bytes_ = 0;
};

// Encodes batches of rows with libparquet. It uses the column writers rather than ParquetFileWriter, which
// cannot truncate string statistics: it copies the smallest and largest value whole and then omits them.
//
// The output depends on where batches and row groups end. Every method may throw (see exceptions.h), after
// which the object must be discarded. Not thread-safe.
class FileEncoder {
 public:
  FileEncoder(Codec codec, Origin origin, const Columns& columns, MessageColumns message_columns,
              const ParquetLayout& layout)
      : origin_(std::move(origin)), columns_(columns) {
    file_->reserve(layout.expected_bytes);
    schema_.Init(make_schema(columns, message_columns, layout.identity_columns));
    properties_ = writer_properties(codec, origin_, schema_, layout);
    metadata_ = parquet::FileMetaDataBuilder::Make(&schema_, properties_);
  }

  // Appends rows to the open row group, or to a new one. `cells` holds at least one row, row after row, and
  // is borrowed until return.
  void write_batch(std::span<const Cell> cells) {
    const auto columns = static_cast<std::size_t>(schema_.num_columns());
    if (group_ == nullptr) {
      if (closed_groups_ == kRowGroupsMax)
        throw parquet::ParquetException("an object has at most ", kRowGroupsMax, " row groups");
      group_ = metadata_->AppendRowGroup();
      for (std::size_t i = 0; i < columns; ++i)
        chunks_.emplace_back(file_, *properties_, *group_->NextColumnChunk(), effort_);
    }
    for (std::size_t i = 0; i < columns; ++i) chunks_[i].write({cells, i, columns});
    group_rows_ += static_cast<std::int64_t>(cells.size() / columns);
  }

  // Does nothing if no row group is open.
  void close_row_group() {
    if (group_ == nullptr) return;
    std::int64_t bytes = 0;
    for (ChunkWriter& chunk : chunks_) bytes += chunk.close();
    chunks_.clear();
    group_->set_num_rows(std::exchange(group_rows_, 0));
    std::exchange(group_, nullptr)->Finish(bytes, closed_groups_++);
  }

  // Applies to the row groups that are opened afterwards.
  void set_effort(Effort effort) { effort_ = effort; }
  int closed_groups() const { return closed_groups_; }
  std::uint64_t bytes() const { return file_->size(); }

  // Closes the row group and returns the file.
  Bytes finish() {
    close_row_group();
    const auto keys = std::make_shared<arrow::KeyValueMetadata>();
    keys->Append("queen.envelope", "1");
    if (closed_groups_ > 0) {
      keys->Append("queen.queue", origin_.queue);
      keys->Append("queen.tenant", origin_.tenant);
    }
    if (!columns_.empty()) keys->Append(kColumnsKey, encode_columns(columns_));
    parquet::WriteFileMetaData(*metadata_->Finish(keys), file_.get());
    return file_->take();
  }

 private:
  Origin origin_;
  Columns columns_;
  parquet::SchemaDescriptor schema_;
  std::shared_ptr<parquet::WriterProperties> properties_;
  std::unique_ptr<parquet::FileMetaDataBuilder> metadata_;
  std::shared_ptr<BytesStream> file_ = std::make_shared<BytesStream>();  // shared with libparquet
  parquet::RowGroupMetaDataBuilder* group_ = nullptr;                    // the open one; owned by `metadata_`
  std::deque<ChunkWriter> chunks_;
  std::int64_t group_rows_ = 0;
  std::int16_t closed_groups_ = 0;
  Effort effort_ = Effort::normal;
};

constexpr std::size_t kFixedColumns = std::size(kFixedColumnNames);

// The size of a row for the limits: its strings and, per cell, the size of a number.
std::uint64_t bytes_of(std::span<const Cell> row) {
  std::uint64_t bytes = row.size() * sizeof(std::int64_t);
  for (const Cell& cell : row)
    if (const auto* text = std::get_if<BytesView>(&cell)) bytes += text->size();
  return bytes;
}

// Holds rows, with copies of their strings, until they fill a batch.
class Batcher {
 public:
  Batcher(Codec codec, Origin origin, const Columns& columns, MessageColumns message_columns,
          ParquetLayout layout)
      : layout_(layout), file_(codec, std::move(origin), columns, message_columns, layout) {}

  void add(std::span<const Cell> row) {
    const std::uint64_t bytes = bytes_of(row);
    if (group_rows_ == layout_.rows || group_bytes_ + bytes > layout_.bytes) {
      flush();
      file_.close_row_group();
      group_rows_ = group_bytes_ = 0;
      const int groups = file_.closed_groups();
      if (layout_.ranged && groups >= kEqualRowGroups && groups % kRowGroupsPerDoubling == 0)
        layout_.bytes = std::min(2 * layout_.bytes, kRowGroupBytesMax);
    }
    ++group_rows_;
    group_bytes_ += bytes;
    if (batch_bytes_ + bytes > kBatchBytesMax) flush();
    if (bytes > kBatchBytesMax) return file_.write_batch(row);
    batch_bytes_ += bytes;
    cells_.insert(cells_.end(), row.begin(), row.end());
    for (Cell& cell : std::span(cells_).last(row.size()))
      if (auto* text = std::get_if<BytesView>(&cell)) *text = copy_of(*text);
  }

  void set_effort(Effort effort) { file_.set_effort(effort); }
  std::uint64_t encoded_bytes() const { return file_.bytes(); }

  Bytes finish() {
    flush();
    return file_.finish();
  }

 private:
  BytesView copy_of(BytesView text) {
    char* const copy = strings_.get() + string_bytes_;
    string_bytes_ += text.copy(copy, text.size());
    return {copy, text.size()};
  }

  void flush() {
    if (cells_.empty()) return;
    file_.write_batch(cells_);
    cells_.clear();
    string_bytes_ = 0;
    batch_bytes_ = 0;
  }

  ParquetLayout layout_;
  FileEncoder file_;
  std::uint64_t group_rows_ = 0, group_bytes_ = 0, batch_bytes_ = 0;
  std::vector<Cell> cells_;
  const std::unique_ptr<char[]> strings_ = std::make_unique_for_overwrite<char[]>(kBatchBytesMax);
  std::size_t string_bytes_ = 0;
};

class ParquetWriter final : public RecordWriter {
 public:
  ParquetWriter(Codec codec, Origin origin, ParquetLayout layout, const Columns& columns,
                MessageColumns message_columns)
      : batcher_(codec, std::move(origin), columns, message_columns, layout),
        extractor_(columns),
        message_columns_(message_columns),
        identity_leaves_(layout.identity_columns == IdentityColumns::yes ? kIdentityLeaves : 0),
        row_(kFixedColumns + columns.size() + identity_leaves_ +
             (message_columns == MessageColumns::yes ? std::size_t{kMessageLeaves} : 0)) {}

  Status push(const Record& record) override {
    if (finished_) return invalid_record(record, "was pushed into a finished object");
    if (auto ordered = order_.check(record); !ordered) return ordered;
    const auto content = stored_content(record, message_columns_);
    if (!content) return content.error();
    if (auto fits = check_sizes(record); !fits) return fits;
    auto added = catch_parquet(Errc::unavailable, [&] {
      fill_row(record, *content);
      if (!record.decoded.empty()) batcher_.set_effort(Effort::low);
      batcher_.add(row_);
      return Status();
    });
    finished_ = !added;
    if (!added) return added;
    order_.advance(record);
    ++records_;
    return {};
  }

  Result<Bytes> finish() override {
    if (finished_) return Error{Errc::invalid, "the object is already finished"};
    finished_ = true;
    return catch_parquet(Errc::unavailable, [&] { return Result<Bytes>(batcher_.finish()); });
  }

  std::uint64_t records() const override { return records_; }
  std::uint64_t encoded_bytes() const override { return batcher_.encoded_bytes(); }
  std::vector<std::uint64_t> misfits() const override {
    std::vector<std::uint64_t> counts = extractor_.misfits();
    for (std::uint64_t& count : counts) count += binary_values_;
    return counts;
  }

 private:
  void fill_row(const Record& record, const MessageContent& content) {
    const BytesView payload = content.binary ? record.decoded : content.value;
    row_[kPartitionFieldId - 1] = record.partition;
    row_[kOffsetFieldId - 1] = static_cast<std::int64_t>(record.offset);
    row_[kTransactionIdFieldId - 1] = record.transaction_id;
    row_[kTsFieldId - 1] = record.ts;
    row_[kPayloadFieldId - 1] = payload.empty() ? Cell() : Cell(payload);
    if (identity_leaves_ > 0) {
      const auto& [message_id, trace_id, producer, incarnation] = record.identity;
      auto cell = std::span(row_).last(kIdentityLeaves).begin();
      for (const BytesView value : {message_id, trace_id, producer, incarnation})
        *cell++ = value.empty() ? Cell() : Cell(value);
    }
    const std::span<Cell> rest = std::span(row_).first(row_.size() - identity_leaves_).subspan(kFixedColumns);
    if (message_columns_ == MessageColumns::no) return extractor_.extract(payload, rest);
    extractor_.extract(payload, rest.first(rest.size() - kMessageLeaves));
    const std::span<Cell> leaves = rest.last(kMessageLeaves);
    leaves[kKeyLeaf] = content.key ? Cell(*content.key) : Cell();
    leaves[kValueLeaf] = content.binary ? Cell(content.value) : Cell();
    leaves[kTimestampLeaf] = content.timestamp_ms ? Cell(*content.timestamp_ms * kMsUs) : Cell();
    leaves[kHeaderNameLeaf] = leaves[kHeaderValueLeaf] = content.headers.encoded;
    if (content.binary && payload.empty()) ++binary_values_;
  }

  static Status check_sizes(const Record& record) {
    if (record.offset > static_cast<std::uint64_t>(std::numeric_limits<std::int64_t>::max()))
      return invalid_record(record, "exceeds the maximum Parquet offset (2^63 - 1)");
    for (const BytesView text : {record.partition, record.transaction_id, record.payload, record.decoded})
      if (text.size() > kValueBytesMax)
        return invalid_record(
            record, fmt::format("has a value of {} bytes; the limit is {}", text.size(), kValueBytesMax));
    return {};
  }

  Batcher batcher_;
  Extractor extractor_;
  const MessageColumns message_columns_;
  const std::size_t identity_leaves_;
  std::vector<Cell> row_;
  RecordOrder order_;
  std::uint64_t records_ = 0, binary_values_ = 0;
  bool finished_ = false;
};

}  // namespace

std::unique_ptr<RecordWriter> make_parquet_writer(Codec codec, Origin origin, ParquetLayout layout,
                                                  const Columns& columns, MessageColumns message_columns) {
  INVARIANT(layout.rows > 0 && layout.rows <= kRowGroupRowsMax, "row groups of {} rows", layout.rows);
  INVARIANT(validate_columns(columns).has_value(), "invalid columns {}", encode_columns(columns));
  return std::make_unique<ParquetWriter>(codec, std::move(origin), layout, columns, message_columns);
}

}  // namespace queen::lake
