#include <arrow/memory_pool.h>
#include <parquet/exception.h>

#include <utility>

#include "lake/parquet/exceptions.h"
#include "lake/parquet/plain_leaves.h"
#include "lake/parquet/schema.h"

namespace queen::lake {
namespace {

// These files are written again and again, so the encodings are those that are quick in both directions. A
// dictionary is given up early, because only one of few values makes a query faster.
std::shared_ptr<parquet::WriterProperties> plain_properties(const PlainSchema& plain,
                                                            const parquet::SchemaDescriptor& schema,
                                                            PlainUse use) {
  // Each leaf has an open page.
  constexpr std::int64_t kOpenPagesBytes = 16 << 20, kPageBytesMin = 16 << 10, kPlainPageBytesMax = 512 << 10;
  constexpr std::int64_t kPlainPageRowsMax = 65'536;
  const std::int64_t page_bytes =
      std::clamp(kOpenPagesBytes / schema.num_columns(), kPageBytesMin, kPlainPageBytesMax);

  parquet::WriterProperties::Builder builder;
  builder.memory_pool(arrow::system_memory_pool())
      ->created_by("queen-plain version 1")  // Spark ignores the bounds of strings without a version
      ->version(parquet::ParquetVersion::PARQUET_2_6)
      ->data_page_version(parquet::ParquetDataPageVersion::V1)
      ->compression(plain.codec == Codec::zstd ? parquet::Compression::ZSTD : parquet::Compression::SNAPPY)
      ->write_batch_size(kPlainBatchCells)
      ->max_rows_per_page(kPlainPageRowsMax)
      ->data_pagesize(page_bytes)
      ->dictionary_pagesize_limit(page_bytes / 4)
      ->max_statistics_size(kBoundBytesMax)
      ->set_size_statistics_level(parquet::SizeStatisticsLevel::None)
      ->disable_write_page_index();

  // A scratch file has the same dictionaries, because a splice takes values by those.
  const auto without_dictionary = [&](const parquet::ColumnDescriptor& column,
                                      parquet::Encoding::type encoding) {
    builder.disable_dictionary(column.path());
    if (use == PlainUse::stored) builder.encoding(column.path(), encoding);
  };
  if (use == PlainUse::scratch) {
    builder.compression(parquet::Compression::UNCOMPRESSED)->disable_statistics();
  } else if (plain.codec == Codec::zstd) {
    builder.compression_level(1);
  }

  for (int i = 0; i < schema.num_columns(); ++i) {
    const parquet::ColumnDescriptor& column = *schema.Column(i);
    const parquet::Type::type type = column.physical_type();
    if (std::cmp_greater_equal(schema.group_node()->FieldIndex(*schema.GetColumnRoot(i)),
                               plain.first_hidden)) {
      builder.disable_statistics(column.path());
      const int id = column.schema_node()->field_id();
      if (id == plain.sorted_by.bytes) without_dictionary(column, parquet::Encoding::DELTA_BYTE_ARRAY);
      if (id == plain.sorted_by.integer || id == plain.sorted_by.uuid_end)
        without_dictionary(column, parquet::Encoding::DELTA_BINARY_PACKED);
    } else if (type == parquet::Type::INT32 || type == parquet::Type::INT64) {
      without_dictionary(column, parquet::Encoding::DELTA_BINARY_PACKED);
    } else if (type == parquet::Type::FLOAT || type == parquet::Type::DOUBLE) {
      // Parquet's bounds leave NaN out, but DuckDB and Spark sort it above all numbers, and would skip its
      // row.
      builder.disable_statistics(column.path());
    }
  }
  return builder.build();
}

class LeafWriter {
 public:
  virtual ~LeafWriter() = default;
  // Copies the bytes of a string to `strings`, which must keep them until flush(). Returns their number.
  virtual std::size_t add(const LeafCell& cell, std::pmr::monotonic_buffer_resource& strings) = 0;
  virtual void flush() = 0;
};

template <class Type>
class TypedLeafWriter final : public LeafWriter {
 public:
  explicit TypedLeafWriter(parquet::ColumnWriter& writer)
      : writer_(writer), is_repeated_(writer.descr()->max_repetition_level() > 0) {}

  std::size_t add(const LeafCell& cell, std::pmr::monotonic_buffer_resource& strings) override {
    batch_.definitions.push_back(cell.definition);
    if (is_repeated_) batch_.repetitions.push_back(cell.repetition);
    if (is_null(cell.value)) return 0;

    using Value = Type::c_type;
    if constexpr (kBorrowsBytes<Value>) {
      const BytesView bytes = copy_into(strings, std::get<BytesView>(cell.value));
      Value& value = batch_.values.emplace_back();
      value.ptr = reinterpret_cast<const std::uint8_t*>(bytes.data());
      if constexpr (std::is_same_v<Value, parquet::ByteArray>)
        value.len = static_cast<std::uint32_t>(bytes.size());
      return bytes.size();
    } else {
      batch_.values.emplace_back(std::get<Value>(cell.value));
      return 0;
    }
  }
  void flush() override { batch_.write_to(writer_); }

 private:
  parquet::ColumnWriter& writer_;
  const bool is_repeated_;
  LeafBatch<Type> batch_;
};

class BufferedPlainWriter final : public PlainWriter {
 public:
  BufferedPlainWriter(const PlainSchema& schema, PlainUse use) : group_rows_(schema.group_rows) {
    const PlainFormat format(schema, use);
    file_ = parquet::ParquetFileWriter::Open(stream_, format.root, format.properties);
  }

  Status add(std::span<const LeafCell> row) override {
    constexpr std::size_t kPendingBytesMax = 512 << 10;
    return catch_parquet(Errc::unavailable, [&] {
      if (rows_ % group_rows_ == 0) begin_group();
      for (const LeafCell& cell : row)
        pending_bytes_ += sizeof(std::int64_t) + leaves_[cell.leaf]->add(cell, strings_);

      ++rows_;
      if (pending_bytes_ >= kPendingBytesMax) flush();
      return Status();
    });
  }

  std::uint64_t rows() const override { return rows_; }
  std::uint64_t stored_bytes() const override { return stored_bytes_; }

  Result<Bytes> finish() override {
    return catch_parquet(Errc::unavailable, [&] {
      flush();
      file_->Close();
      return Result<Bytes>(std::move(stream_->content));
    });
  }

 private:
  void begin_group() {
    flush();
    leaves_.clear();
    group_ = file_->AppendBufferedRowGroup();
    for (int i = 0; i < group_->num_columns(); ++i)
      leaves_.push_back(
          make_leaf<TypedLeafWriter, LeafWriter>(*group_->column(i)->descr(), *group_->column(i)));
  }

  void flush() {
    if (group_ == nullptr) return;
    for (const auto& leaf : leaves_) leaf->flush();
    strings_.release();
    pending_bytes_ = 0;
    stored_bytes_ =
        stream_->content.size() + static_cast<std::uint64_t>(group_->total_compressed_bytes() +
                                                             group_->total_compressed_bytes_written());
  }

  const std::shared_ptr<BytesStream> stream_ = std::make_shared<BytesStream>();
  std::unique_ptr<parquet::ParquetFileWriter> file_;
  const std::uint64_t group_rows_;
  parquet::RowGroupWriter* group_ = nullptr;
  std::vector<std::unique_ptr<LeafWriter>> leaves_;
  std::pmr::monotonic_buffer_resource strings_;
  std::size_t pending_bytes_ = 0;
  std::uint64_t rows_ = 0, stored_bytes_ = 0;
};

}  // namespace

PlainFormat::PlainFormat(const PlainSchema& schema, PlainUse use) : root(make_plain_schema(schema.columns)) {
  leaves.Init(root);
  properties = plain_properties(schema, leaves, use);
}

Result<std::unique_ptr<PlainWriter>> PlainWriter::open(const PlainSchema& schema, PlainUse use) {
  return catch_parquet(Errc::unavailable, [&] {
    return Result<std::unique_ptr<PlainWriter>>(std::make_unique<BufferedPlainWriter>(schema, use));
  });
}

}  // namespace queen::lake
