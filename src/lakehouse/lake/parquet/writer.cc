// Turns records into rows and decides where batches and row groups end (docs/formats/lake.md, "Parquet").
// Those boundaries depend on the records alone, which makes the output deterministic.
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
#include "lake/detail/parquet_limits.h"
#include "lake/detail/record_rules.h"
#include "lake/detail/writers.h"
#include "lake/detail/zstd_parameters.h"
#include "lake/parquet/bounds.h"
#include "lake/parquet/bytes_stream.h"
#include "lake/parquet/exceptions.h"
#include "lake/parquet/headers.h"
#include "lake/parquet/schema.h"
#include "lake/record_writer.h"
#include "lake/typed/cell.h"
#include "lake/typed/extractor.h"

namespace queen::lake {
namespace {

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
    const bool is_floating = type == parquet::Type::DOUBLE || type == parquet::Type::FLOAT;
    const bool typed_and_repetitive =
        is_typed_column(column) && !is_floating && type != parquet::Type::BOOLEAN;
    if (id == kPartitionFieldId || id == kKeyFieldId || id == kHeaderNameFieldId || id == kProducerFieldId ||
        id == kIncarnationFieldId || id == kMisfitFieldId || id == kDecodedKeyFieldId || typed_and_repetitive)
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

// A *blank* is a NULL with both levels 0. Most cells of a wide table are blanks, so they are only counted.
struct BatchCell {
  std::uint32_t blanks_before = 0;
  std::int16_t definition = 0, repetition = 0;
  Cell value = {};
};

// The cells of one leaf in a batch of rows.
struct ColumnCells {
  std::span<const BatchCell> cells;
  std::size_t count = 0;  // with the blanks, also those after the last cell
};

struct LeafInBatch {
  std::vector<BatchCell> cells;
  std::uint32_t rows = 0;    // through that of the last cell
  std::uint32_t blanks = 0;  // in those rows

  ColumnCells in_batch_of(std::uint32_t all_rows) const {
    return {cells, cells.size() + blanks + all_rows - rows};
  }
};

// A copy of the cells of one string column. Not movable, because they borrow from `text`.
struct StringBatch {
  explicit StringBatch(ColumnCells from) : cells(std::from_range, from.cells), count(from.count) {
    std::size_t text_bytes = 0;
    for (const BatchCell& cell : cells)
      if (const auto* value = std::get_if<BytesView>(&cell.value)) text_bytes += value->size();

    text.resize(text_bytes);
    char* copy = text.data();
    for (BatchCell& cell : cells)
      if (auto* value = std::get_if<BytesView>(&cell.value)) {
        *value = {copy, value->copy(copy, value->size())};
        copy += value->size();
      }
  }
  StringBatch(const StringBatch&) = delete;

  std::size_t bytes() const { return sizeof *this + text.size() + cells.size() * sizeof(BatchCell); }

  std::vector<BatchCell> cells;
  std::size_t count;
  Bytes text;
};

// Writes one column of one row group.
class ChunkWriter {
 public:
  ChunkWriter(std::shared_ptr<BytesStream> file, const parquet::WriterProperties& properties,
              parquet::ColumnChunkMetaDataBuilder& metadata, Effort effort, bool may_defer)
      : metadata_(metadata),
        writer_(parquet::ColumnWriter::Make(
            &metadata, make_page_writer(std::move(file), properties, metadata, effort), &properties)),
        defers_(may_defer && writer_->type() == parquet::Type::BYTE_ARRAY &&
                is_typed_column(*metadata.descr())) {}

  void write(ColumnCells cells) {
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
    const std::int64_t bytes = writer_->Close();

    // Parquet's bounds leave NaN out, but DuckDB and Spark sort it above all numbers, and would skip its row.
    if (has_nan_) metadata_.SetStatistics(parquet::EncodedStatistics().set_null_count(nulls_));
    return bytes;
  }

 private:
  bool is_header_leaf() const {
    const int id = metadata_.descr()->schema_node()->field_id();
    return id == kHeaderNameFieldId || id == kHeaderValueFieldId;
  }

  // The cells of both leaves hold all the headers of their row.
  void encode_headers(ColumnCells cells) {
    std::vector<MessageHeaders> rows;
    for (const BatchCell& cell : cells.cells) rows.push_back({std::get<BytesView>(cell.value)});
    write_headers(*writer_, rows);
  }

  void encode_deferred() {
    for (const StringBatch& batch : deferred_) encode({batch.cells, batch.count});
    deferred_.clear();
    deferred_bytes_ = 0;
  }

  void encode(ColumnCells cells) {
    const auto data_of = [](BytesView bytes) { return reinterpret_cast<const std::uint8_t*>(bytes.data()); };
    switch (writer_->type()) {
      case parquet::Type::BOOLEAN:
        return write_as<parquet::BoolWriter, bool>(cells);
      case parquet::Type::INT32:
        return write_as<parquet::Int32Writer, std::int32_t>(cells);
      case parquet::Type::INT64:
        return write_as<parquet::Int64Writer, std::int64_t>(cells);
      case parquet::Type::FLOAT:
        return write_as<parquet::FloatWriter, float>(cells);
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
  void write_as(ColumnCells cells, const Convert& to_parquet = {}) {
    const auto values = std::make_unique<typename Writer::T[]>(cells.cells.size());
    std::vector<std::int16_t> levels(2 * cells.count);
    std::int16_t* const definitions = levels.data();
    std::int16_t* const repetitions = levels.data() + cells.count;
    std::size_t count = 0;
    for (std::size_t at = 0; const BatchCell& cell : cells.cells) {
      at += cell.blanks_before;
      definitions[at] = cell.definition;
      repetitions[at++] = cell.repetition;
      if (!is_null(cell.value)) values[count++] = to_parquet(std::get<Value>(cell.value));
    }

    if constexpr (std::is_floating_point_v<Value>)
      has_nan_ = has_nan_ ||
                 std::any_of(values.get(), values.get() + count, [](Value one) { return std::isnan(one); });
    nulls_ += static_cast<std::int64_t>(cells.count - count);
    const bool repeated = metadata_.descr()->max_repetition_level() > 0;
    static_cast<Writer&>(*writer_).WriteBatch(static_cast<std::int64_t>(cells.count), definitions,
                                              repeated ? repetitions : nullptr, values.get());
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
  bool has_nan_ = false;
  // Compressing the payloads evicts a dictionary of strings from the processor's cache. The batches of a
  // typed string column are therefore encoded many at a time, which does not change the output.
  const bool defers_;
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
    file_->content.reserve(layout.expected_bytes);
    file_->content += kMagic;
    schema_.Init(make_schema(columns, message_columns, layout.identity_columns));
    properties_ = writer_properties(codec, origin_, schema_, layout);
    metadata_ = parquet::FileMetaDataBuilder::Make(&schema_, properties_);
  }

  std::size_t leaves() const { return static_cast<std::size_t>(schema_.num_columns()); }

  // Appends rows to the open row group, or to a new one. `leaves` is borrowed until return.
  void write_batch(std::span<const LeafInBatch> leaves, std::uint32_t rows) {
    if (group_ == nullptr) {
      if (closed_groups_ == kRowGroupsMax)
        throw parquet::ParquetException("an object has at most ", kRowGroupsMax, " row groups");
      group_ = metadata_->AppendRowGroup();
      const bool may_defer = count_leaves(columns_) <= kColumnsMax;  // each leaf that defers takes memory
      while (chunks_.size() < leaves.size())
        chunks_.emplace_back(file_, *properties_, *group_->NextColumnChunk(), effort_, may_defer);
    }
    for (std::size_t i = 0; i < leaves.size(); ++i) chunks_[i].write(leaves[i].in_batch_of(rows));
    group_rows_ += rows;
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
  std::uint64_t bytes() const { return file_->content.size(); }

  // Closes the row group and returns the file.
  Bytes finish() {
    close_row_group();
    const auto keys = std::make_shared<arrow::KeyValueMetadata>();
    keys->Append("queen.envelope", "1");
    if (closed_groups_ > 0) {
      keys->Append("queen.queue", origin_.queue);
      keys->Append("queen.tenant", origin_.tenant);
    }
    if (!columns_.empty() || columns_.is_tree()) keys->Append(kColumnsKey, encode_columns(columns_));
    parquet::WriteFileMetaData(*metadata_->Finish(keys), file_.get());
    return std::move(file_->content);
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

// Holds rows, with copies of their strings, until they fill a batch.
class Batcher {
 public:
  Batcher(Codec codec, Origin origin, const Columns& columns, MessageColumns message_columns,
          ParquetLayout layout)
      : layout_(layout),
        file_(codec, std::move(origin), columns, message_columns, layout),
        null_bytes_(columns.is_tree() ? 1 : sizeof(std::int64_t)),
        leaves_(file_.leaves()),
        width_(columns.is_tree() ? static_cast<int>(leaves_.size() / kNarrowLeaves) + 1 : 1) {
    if (layout.identity_columns == IdentityColumns::yes)
      layout_.bytes *= static_cast<std::uint64_t>(std::min(width_, kLookupGroupGrowthMax));
  }

  // A leaf without a cell in `row` gets a blank.
  void add(std::span<const LeafCell> row) {
    const auto further_cells = static_cast<std::size_t>(std::ranges::count_if(row, &LeafCell::repetition));
    const std::size_t blanks = leaves_.size() - (row.size() - further_cells);
    const std::uint64_t bytes = bytes_of(row) + blanks * null_bytes_;
    const bool group_full = group_.rows == layout_.rows || group_.bytes + bytes > layout_.bytes ||
                            group_.further_cells >= kRowGroupFurtherCellsMax;
    if (group_full) close_row_group();
    ++group_.rows;
    group_.bytes += bytes;
    group_.further_cells += further_cells;

    // A row that is larger than a batch is written alone, so its strings need no copy.
    if (batch_bytes_ + bytes > kBatchBytesMax) flush();
    const bool alone = bytes > kBatchBytesMax;
    batch_bytes_ += bytes;
    for (const LeafCell& cell : row) {
      LeafInBatch& leaf = leaves_[cell.leaf];
      const std::uint32_t skipped = cell.repetition == 0 ? batch_rows_ - leaf.rows : 0;
      leaf.blanks += skipped;
      leaf.rows = batch_rows_ + 1;

      Cell& value = leaf.cells.emplace_back(skipped, cell.definition, cell.repetition, cell.value).value;
      if (auto* text = std::get_if<BytesView>(&value); text != nullptr && !alone) *text = copy_of(*text);
    }
    ++batch_rows_;
    if (alone) flush();
  }

  void set_effort(Effort effort) { file_.set_effort(effort); }
  std::uint64_t encoded_bytes() const { return file_.bytes(); }

  Bytes finish() {
    flush();
    return file_.finish();
  }

 private:
  // The size of a row for the limits: its strings and, per cell, the size of a number. The NULLs of a tree
  // count less, because a wide tree has mostly NULLs, and a batch of a few rows is slow.
  std::uint64_t bytes_of(std::span<const LeafCell> row) const {
    std::uint64_t bytes = 0;
    for (const LeafCell& cell : row) {
      bytes += is_null(cell.value) ? null_bytes_ : sizeof(std::int64_t);
      if (const auto* text = std::get_if<BytesView>(&cell.value)) bytes += text->size();
    }
    return bytes;
  }

  BytesView copy_of(BytesView text) {
    char* const copy = strings_.get() + string_bytes_;
    string_bytes_ += text.copy(copy, text.size());
    return {copy, text.size()};
  }

  void flush() {
    if (batch_rows_ == 0) return;
    file_.write_batch(leaves_, std::exchange(batch_rows_, 0));

    // Each of a thousand leaves could otherwise keep the capacity of its longest list.
    const std::size_t kept_cells = 4 * kBatchBytesMax / leaves_.size();
    for (LeafInBatch& leaf : leaves_) {
      leaf.rows = leaf.blanks = 0;
      leaf.cells.clear();
      if (leaf.cells.capacity() > kept_cells) leaf.cells.shrink_to_fit();
    }
    string_bytes_ = 0;
    batch_bytes_ = 0;
  }

  void close_row_group() {
    flush();
    file_.close_row_group();
    group_ = {};
    const int groups = file_.closed_groups();
    const int equal_groups = kEqualRowGroups / width_;
    const int groups_per_doubling = std::max(1, kRowGroupsPerDoubling / width_);
    if (layout_.ranged && groups >= equal_groups && groups % groups_per_doubling == 0)
      layout_.bytes = std::min(2 * layout_.bytes, kRowGroupBytesMax);
  }

  struct GroupSize {
    std::uint64_t rows = 0, bytes = 0;
    std::uint64_t further_cells = 0;  // those beyond one for each leaf and row
  };

  ParquetLayout layout_;
  FileEncoder file_;
  const std::uint64_t null_bytes_;
  GroupSize group_;
  std::uint64_t batch_bytes_ = 0;
  std::uint32_t batch_rows_ = 0;
  std::vector<LeafInBatch> leaves_;
  const int width_;  // 1, unless the columns are a wide tree; see kNarrowLeaves
  const std::unique_ptr<char[]> strings_ = std::make_unique_for_overwrite<char[]>(kBatchBytesMax);
  std::size_t string_bytes_ = 0;
};

class ParquetWriter final : public RecordWriter {
 public:
  ParquetWriter(Codec codec, Origin origin, ParquetLayout layout, const Columns& columns,
                MessageColumns message_columns)
      : batcher_(codec, std::move(origin), columns, message_columns, layout),
        extractor_(columns, kFixedColumns, Extractor::AbsentFields::omitted),
        has_tree_(columns.is_tree()),
        message_columns_(message_columns),
        identity_columns_(layout.identity_columns) {}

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
  std::vector<std::uint64_t> misfits() const override { return extractor_.misfits(); }

 private:
  void fill_row(const Record& record, const MessageContent& content) {
    const auto unless_empty = [](BytesView value) { return value.empty() ? Cell() : Cell(value); };
    std::uint32_t leaf = 0;
    const auto add = [&](const Cell& value) {
      row_.push_back({.leaf = leaf++, .definition = !is_null(value), .value = value});
    };

    const auto message = MessageTexts::of(content, record.decoded, record.decoded_key);
    row_.clear();
    add(record.partition);
    add(static_cast<std::int64_t>(record.offset));
    add(record.transaction_id);
    add(record.ts);
    add(unless_empty(message.json));

    extractor_.extract_message(message, row_);
    leaf += extractor_.leaves();

    if (message_columns_ == MessageColumns::yes) {
      add(content.key ? Cell(*content.key) : Cell());
      add(content.binary ? Cell(content.value) : Cell());
      add(content.timestamp_ms ? Cell(*content.timestamp_ms * kMsUs) : Cell());
      add(content.headers.encoded);  // for their names
      add(content.headers.encoded);  // for their values
      if (has_tree_) add(unless_empty(record.decoded_key));
    }
    if (identity_columns_ == IdentityColumns::yes) {
      const auto& [message_id, trace_id, producer, incarnation] = record.identity;
      for (const BytesView value : {message_id, trace_id, producer, incarnation}) add(unless_empty(value));
    }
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
  const bool has_tree_;
  const MessageColumns message_columns_;
  const IdentityColumns identity_columns_;
  std::vector<LeafCell> row_;
  RecordOrder order_;
  std::uint64_t records_ = 0;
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
