// A leaf that LeafGather does not take is copied run by run, from the pages of the inputs to those of the
// output.
//
// A decoded string points into its page, which the reader replaces when it moves on. So the output's batch is
// written before any input is read further, and no string is copied in between. A list may go on in the next
// page, though, and a batch should end with a row. The strings of lists are therefore copied.
#include "lake/parquet/group_splice.h"

#include <algorithm>
#include <utility>

#include "base/invariant.h"

namespace queen::lake {

class LeafSplice {
 public:
  virtual ~LeafSplice() = default;
  // Copies or skips the rows of an input that are before `end_row`. Returns about how many bytes they have.
  virtual std::uint64_t advance(std::uint32_t input, std::uint64_t end_row, bool copies) = 0;
  virtual std::uint64_t next_row(std::uint32_t input) const = 0;
  virtual void flush() = 0;
};

namespace {

using ColumnReaders = std::vector<std::shared_ptr<parquet::ColumnReader>>;

template <class Type>
class TypedLeafSplice final : public LeafSplice {
 public:
  TypedLeafSplice(const ColumnReaders& readers, parquet::ColumnWriter& writer)
      : writer_(writer), column_(*writer.descr()), is_repeated_(column_.max_repetition_level() > 0) {
    for (const auto& reader : readers) inputs_.push_back({.reader = reader});
  }

  std::uint64_t advance(std::uint32_t input, std::uint64_t end_row, bool copies) override {
    Input& from = inputs_[input];
    std::uint64_t bytes = 0;
    while ((is_repeated_ || from.row < end_row) && has_cells(from)) {
      const std::size_t end = end_of_rows(from, end_row);
      bytes += take(from, end, copies);
      if (end < from.batch.definitions.size()) break;
    }
    if (from.row != end_row) throw parquet::ParquetException("column ", column_.name(), " ends early");

    if (output_.definitions.size() >= kPlainBatchCells || copied_bytes_ >= kCopiedBytesMax) flush();
    return bytes;
  }

  std::uint64_t next_row(std::uint32_t input) const override { return inputs_[input].row; }

  void flush() override {
    output_.write_to(writer_);
    strings_.release();
    copied_bytes_ = 0;
  }

 private:
  static constexpr std::size_t kCopiedBytesMax = 1 << 20;

  struct Input {
    std::shared_ptr<parquet::ColumnReader> reader;
    LeafBatch<Type> batch = {};
    std::size_t cell = 0, value = 0;  // the next ones in `batch`
    std::uint64_t row = 0;            // the number of rows that have begun before them
  };

  bool has_cells(Input& from) {
    if (from.cell < from.batch.definitions.size()) return true;
    if (kBorrowsBytes<typename Type::c_type> && !is_repeated_) flush();
    from.cell = from.value = 0;
    return from.batch.read_from(*from.reader, kPlainBatchCells);
  }

  // Returns where `end_row` begins in the batch, or else its size, and counts the rows up to there.
  std::size_t end_of_rows(Input& from, std::uint64_t end_row) const {
    const std::size_t size = from.batch.definitions.size();
    if (!is_repeated_) {
      const std::size_t rows = std::min(size - from.cell, end_row - from.row);
      from.row += rows;
      return from.cell + rows;
    }

    std::size_t end = from.cell;
    for (; end < size && (from.batch.repetitions[end] != 0 || from.row < end_row); ++end)
      if (from.batch.repetitions[end] == 0) ++from.row;
    return end;
  }

  std::uint64_t take(Input& from, std::size_t end, bool copies) {
    const LeafBatch<Type>& batch = from.batch;
    const std::size_t first = std::exchange(from.cell, end);
    const auto definitions = std::span(batch.definitions).subspan(first, end - first);

    std::size_t present = definitions.size();
    if (batch.values.size() != batch.definitions.size())
      present = static_cast<std::size_t>(std::ranges::count(definitions, column_.max_definition_level()));
    const auto values = std::span(batch.values).subspan(from.value, present);
    from.value += present;

    std::uint64_t bytes = sizeof(std::int64_t) * definitions.size();
    if constexpr (std::is_same_v<Type, parquet::ByteArrayType>)
      for (const parquet::ByteArray& value : values) bytes += value.len;
    if (!copies) return bytes;

    output_.definitions.insert(output_.definitions.end(), definitions.begin(), definitions.end());
    output_.values.insert(output_.values.end(), values.begin(), values.end());
    if (!is_repeated_) return bytes;

    const auto repetitions = std::span(batch.repetitions).subspan(first, end - first);
    output_.repetitions.insert(output_.repetitions.end(), repetitions.begin(), repetitions.end());
    copied_bytes_ += bytes;
    if constexpr (kBorrowsBytes<typename Type::c_type>)
      for (auto& value : std::span(output_.values).last(present))
        value.ptr =
            reinterpret_cast<const std::uint8_t*>(copy_into(strings_, bytes_in(value, column_)).data());
    return bytes;
  }

  parquet::ColumnWriter& writer_;
  const parquet::ColumnDescriptor& column_;
  const bool is_repeated_;
  std::vector<Input> inputs_;
  LeafBatch<Type> output_;
  std::pmr::monotonic_buffer_resource strings_;
  std::uint64_t copied_bytes_ = 0;
};

}  // namespace

GroupSplice::GroupSplice(const PlainFormat& format, GroupReaders inputs, std::vector<RowRun> runs,
                         std::shared_ptr<BytesStream> stream, parquet::RowGroupMetaDataBuilder& entry)
    : properties_(*format.properties),
      stream_(std::move(stream)),
      entry_(entry),
      inputs_(std::move(inputs)),
      runs_(std::move(runs)) {
  std::uint64_t rows = 0;
  for (const RowRun& run : runs_) rows += run.rows;
  entry_.set_num_rows(static_cast<std::int64_t>(rows));
}

GroupSplice::~GroupSplice() = default;

std::uint64_t GroupSplice::step() {
  return leaf_ ? copy_some_rows() : begin_leaf();
}

void GroupSplice::finish() {
  INVARIANT(is_done(), "leaf {} is still to be copied", next_leaf_);
  entry_.Finish(uncompressed_bytes_);
}

std::uint64_t GroupSplice::begin_leaf() {
  constexpr std::int16_t kNoOrdinal = -1;  // only encryption needs them
  const int leaf = next_leaf_++;
  parquet::ColumnChunkMetaDataBuilder& chunk = *entry_.NextColumnChunk();
  const auto& path = chunk.descr()->path();
  const auto level = properties_.codec_options(path);
  auto pages = parquet::PageWriter::Open(
      stream_, properties_.compression(path), &chunk, kNoOrdinal, kNoOrdinal, properties_.memory_pool(),
      /*buffered_row_group=*/false, /*header_encryptor=*/nullptr, /*data_encryptor=*/nullptr,
      /*page_write_checksum_enabled=*/false, /*column_index_builder=*/nullptr,
      /*offset_index_builder=*/nullptr, level ? *level : parquet::CodecOptions());

  if (const auto bytes = gather_.write(leaf, {.properties = properties_, .entry = chunk, .pages = *pages})) {
    uncompressed_bytes_ += *bytes;
    return sizeof(std::int64_t) * static_cast<std::uint64_t>(entry_.num_rows());
  }

  ColumnReaders readers;
  for (const auto& input : inputs_) readers.push_back(input->Column(leaf));
  writer_ = parquet::ColumnWriter::Make(&chunk, std::move(pages), &properties_);
  leaf_ = make_leaf<TypedLeafSplice, LeafSplice>(*chunk.descr(), readers, *writer_);
  run_ = 0;
  return 0;
}

// Goes on with the current run, or with the rows that its input skips before it.
std::uint64_t GroupSplice::copy_some_rows() {
  constexpr std::uint64_t kRowsMax = 1024;
  if (run_ == runs_.size()) {
    std::exchange(leaf_, nullptr)->flush();
    uncompressed_bytes_ += std::exchange(writer_, nullptr)->Close();
    return 0;
  }

  const RowRun& run = runs_[run_];
  const std::uint64_t row = leaf_->next_row(run.input), end = run.first + run.rows;
  INVARIANT(row < end, "a run of input {} ends at row {}, which has been passed", run.input, end);
  const bool copies = row >= run.first;
  const std::uint64_t until = std::min(row + kRowsMax, copies ? end : run.first);
  if (until == end) ++run_;
  return leaf_->advance(run.input, until, copies);
}

}  // namespace queen::lake
