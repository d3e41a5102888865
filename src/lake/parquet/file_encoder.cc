#include "lake/parquet/file_encoder.h"

#include <arrow/io/interfaces.h>
#include <arrow/memory_pool.h>
#include <arrow/util/key_value_metadata.h>
#include <fmt/format.h>
#include <parquet/column_writer.h>
#include <parquet/file_writer.h>
#include <parquet/statistics.h>

#include <deque>
#include <utility>

#include "lake/detail/object_capacity.h"
#include "lake/detail/zstd_parameters.h"
#include "lake/parquet/bounds.h"
#include "lake/parquet/limits.h"
#include "lake/parquet/schema.h"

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
  Bytes take() { return std::move(bytes_); }

 private:
  Bytes bytes_{kMagic};
};

// Everything that affects the output is set, so that it does not follow libparquet's defaults.
std::shared_ptr<parquet::WriterProperties> writer_properties(Codec codec, const Origin& origin,
                                                             const parquet::SchemaDescriptor& schema) {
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
  for (int i = 0; i < schema.num_columns(); ++i) {
    const parquet::ColumnDescriptor& column = *schema.Column(i);
    const int id = column.schema_node()->field_id();
    if (id == kOffsetFieldId || id == kTsFieldId)
      builder.encoding(column.name(), parquet::Encoding::DELTA_BINARY_PACKED);
    const parquet::Type::type type = column.physical_type();
    const bool typed_and_repetitive =
        id > kPayloadFieldId && type != parquet::Type::DOUBLE && type != parquet::Type::BOOLEAN;
    if (id == kPartitionFieldId || typed_and_repetitive) builder.enable_dictionary(column.name());
    if (type == parquet::Type::BYTE_ARRAY) builder.disable_statistics(column.name());  // see ChunkWriter
  }
  return builder.build();
}

std::unique_ptr<parquet::PageWriter> make_page_writer(std::shared_ptr<BytesStream> file,
                                                      parquet::Compression::type codec,
                                                      parquet::ColumnChunkMetaDataBuilder& metadata) {
  arrow::util::ZstdCodecOptions options;  // Snappy ignores them
  for (const auto& [name, value] : kZstdParameters)
    options.compression_context_params.emplace_back(name, value);
  // On pages this small, smaller match tables compress as well and stay in the processor's cache.
  options.compression_context_params.emplace_back(ZSTD_c_hashLog, 15);
  options.compression_context_params.emplace_back(ZSTD_c_chainLog, 14);
  // The pages are buffered, compressed, until the chunk is closed.
  return parquet::PageWriter::Open(std::move(file), codec, &metadata, /*row_group_ordinal=*/-1,
                                   /*column_chunk_ordinal=*/-1, arrow::system_memory_pool(),
                                   /*buffered_row_group=*/true, nullptr, nullptr,
                                   /*page_write_checksum_enabled=*/false, nullptr, nullptr, options);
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
              parquet::ColumnChunkMetaDataBuilder& metadata)
      : metadata_(metadata),
        writer_(parquet::ColumnWriter::Make(
            &metadata,
            make_page_writer(std::move(file), properties.compression(metadata.descr()->path()), metadata),
            &properties)) {}

  void write(const ColumnCells& cells) {
    if (!defers_) return encode(cells);
    deferred_bytes_ += deferred_.emplace_back(cells).bytes();
    if (deferred_bytes_ >= kDeferredBytesMax) encode_deferred();
  }

  // Appends the chunk to the file and returns its uncompressed size.
  std::int64_t close() {
    encode_deferred();
    if (writer_->type() == parquet::Type::BYTE_ARRAY) metadata_.SetStatistics(text_statistics());
    return writer_->Close();
  }

 private:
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
  const bool defers_ = writer_->type() == parquet::Type::BYTE_ARRAY &&
                       metadata_.descr()->schema_node()->field_id() > kPayloadFieldId;
  std::deque<StringBatch> deferred_;
  std::size_t deferred_bytes_ = 0;
};

}  // namespace

struct FileEncoder::State {
  Origin origin;
  Columns columns;
  parquet::SchemaDescriptor schema;
  std::shared_ptr<parquet::WriterProperties> properties;
  std::unique_ptr<parquet::FileMetaDataBuilder> metadata;
  std::shared_ptr<BytesStream> file = std::make_shared<BytesStream>();  // shared with libparquet
  parquet::RowGroupMetaDataBuilder* group = nullptr;                    // the open one; owned by `metadata`
  std::deque<ChunkWriter> chunks;
  std::int64_t group_rows = 0;
  std::int16_t closed_groups = 0;
};

FileEncoder::FileEncoder(Codec codec, Origin origin, const Columns& columns)
    : state_(std::make_unique<State>()) {
  state_->origin = std::move(origin);
  state_->columns = columns;
  state_->schema.Init(make_schema(columns, FieldIds::yes));
  state_->properties = writer_properties(codec, state_->origin, state_->schema);
  state_->metadata = parquet::FileMetaDataBuilder::Make(&state_->schema, state_->properties);
}

FileEncoder::~FileEncoder() = default;

void FileEncoder::write_batch(std::span<const Cell> cells) {
  State& state = *state_;
  const auto columns = static_cast<std::size_t>(state.schema.num_columns());
  if (state.group == nullptr) {
    if (state.closed_groups == kRowGroupsMax)
      throw parquet::ParquetException("an object has at most ", kRowGroupsMax, " row groups");
    state.group = state.metadata->AppendRowGroup();
    for (std::size_t i = 0; i < columns; ++i)
      state.chunks.emplace_back(state.file, *state.properties, *state.group->NextColumnChunk());
  }
  for (std::size_t i = 0; i < columns; ++i) state.chunks[i].write({cells, i, columns});
  state.group_rows += static_cast<std::int64_t>(cells.size() / columns);
}

void FileEncoder::close_row_group() {
  State& state = *state_;
  if (state.group == nullptr) return;
  std::int64_t bytes = 0;
  for (ChunkWriter& chunk : state.chunks) bytes += chunk.close();
  state.chunks.clear();
  state.group->set_num_rows(std::exchange(state.group_rows, 0));
  std::exchange(state.group, nullptr)->Finish(bytes, state.closed_groups++);
}

Bytes FileEncoder::finish() {
  close_row_group();
  State& state = *state_;
  const auto keys = std::make_shared<arrow::KeyValueMetadata>();
  keys->Append("queen.envelope", "1");
  if (state.closed_groups > 0) {
    keys->Append("queen.queue", state.origin.queue);
    keys->Append("queen.tenant", state.origin.tenant);
  }
  if (!state.columns.empty()) keys->Append(kColumnsKey, encode_columns(state.columns));
  parquet::WriteFileMetaData(*state.metadata->Finish(keys), state.file.get());
  return state.file->take();
}

}  // namespace queen::lake
