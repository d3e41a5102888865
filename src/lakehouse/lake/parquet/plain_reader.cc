#include <arrow/memory_pool.h>
#include <parquet/statistics.h>

#include <map>

#include "base/invariant.h"
#include "lake/parquet/exceptions.h"
#include "lake/parquet/plain_leaves.h"
#include "lake/parquet/statistics.h"

namespace queen::lake {
namespace {

class LeafReader {
 public:
  virtual ~LeafReader() = default;
  // Appends the cells of the next row to `row`, or skips them if that is null. Their bytes stay until the
  // next call, or as long as `arena`.
  virtual void next(std::vector<LeafCell>* row, std::pmr::memory_resource& arena) = 0;
};

template <class Type>
class TypedLeafReader final : public LeafReader {
 public:
  TypedLeafReader(std::shared_ptr<parquet::ColumnReader> reader, std::uint32_t leaf)
      : reader_(std::move(reader)), column_(*reader_->descr()), leaf_(leaf) {}

  void next(std::vector<LeafCell>* row, std::pmr::memory_resource& arena) override {
    if (!has_cell()) throw parquet::ParquetException("column ", column_.name(), " ends early");
    const bool is_repeated = column_.max_repetition_level() > 0;

    do {
      LeafCell cell{.leaf = leaf_, .definition = batch_.definitions[cell_], .value = {}};
      if (is_repeated) cell.repetition = batch_.repetitions[cell_];
      ++cell_;
      if (cell.definition == column_.max_definition_level()) cell.value = next_value();

      // The rest of a list may be on the next page, which replaces this one.
      if (auto* bytes = std::get_if<BytesView>(&cell.value);
          bytes != nullptr && is_repeated && row != nullptr)
        *bytes = copy_into(arena, *bytes);
      if (row != nullptr) row->push_back(cell);
    } while (is_repeated && has_cell() && batch_.repetitions[cell_] != 0);
  }

 private:
  bool has_cell() {
    constexpr std::size_t kCellsMax = 512;  // a reader has a batch for each leaf
    if (cell_ < batch_.definitions.size()) return true;
    cell_ = value_ = 0;
    return batch_.read_from(*reader_, kCellsMax);
  }

  Cell next_value() {
    const auto& value = batch_.data()[value_++];
    if constexpr (kBorrowsBytes<typename Type::c_type>) {
      return bytes_in(value, column_);
    } else {
      return value;
    }
  }

  const std::shared_ptr<parquet::ColumnReader> reader_;
  const parquet::ColumnDescriptor& column_;
  const std::uint32_t leaf_;
  LeafBatch<Type> batch_;
  std::size_t cell_ = 0, value_ = 0;
};

class LeafwiseReader final : public PlainReader {
 public:
  LeafwiseReader(BytesView file, std::span<const Column> columns) : file_(open_plain_file(file)) {
    const std::map<int, int> stored = leaves_by_id(*file_->metadata()->schema());
    each_column(columns, [&](const Column& column) {
      if (!column.is_leaf()) return;
      stored_leaves_.push_back(stored.contains(column.id) ? std::optional(stored.at(column.id))
                                                          : std::nullopt);
    });
  }

  std::uint64_t rows() const override { return static_cast<std::uint64_t>(file_->metadata()->num_rows()); }

  Status read(std::uint64_t index, std::vector<LeafCell>& row) override {
    INVARIANT(index >= next_row_, "row {} is read after row {}", index, next_row_ - 1);
    row.clear();
    strings_.release();

    return catch_parquet(Errc::corrupt, [&] {
      if (index >= group_end_) open_group_with(index);
      const std::uint64_t skipped = index - std::exchange(next_row_, index + 1);

      for (std::uint32_t leaf = 0; leaf < leaves_.size(); ++leaf) {
        if (leaves_[leaf] == nullptr) {
          row.push_back({.leaf = leaf, .value = {}});
          continue;
        }
        for (std::uint64_t i = 0; i < skipped; ++i) leaves_[leaf]->next(nullptr, strings_);
        leaves_[leaf]->next(&row, strings_);
      }
      return Status();
    });
  }

 private:
  void open_group_with(std::uint64_t index) {
    std::shared_ptr<parquet::RowGroupReader> group;
    while (index >= group_end_) {
      group = file_->RowGroup(next_group_++);
      next_row_ = group_end_;
      group_end_ += static_cast<std::uint64_t>(group->metadata()->num_rows());
    }

    leaves_.clear();
    for (const std::optional<int> stored : stored_leaves_) {
      const auto leaf = static_cast<std::uint32_t>(leaves_.size());
      const auto reader = stored ? group->Column(*stored) : nullptr;
      leaves_.push_back(reader ? make_leaf<TypedLeafReader, LeafReader>(*reader->descr(), reader, leaf)
                               : nullptr);
    }
  }

  const std::unique_ptr<parquet::ParquetFileReader> file_;
  std::vector<std::optional<int>> stored_leaves_;
  std::vector<std::unique_ptr<LeafReader>> leaves_;  // null for one that the file lacks
  std::pmr::monotonic_buffer_resource strings_;
  int next_group_ = 0;
  std::uint64_t next_row_ = 0, group_end_ = 0;
};

Result<PlainSummary> summary_of(const parquet::FileMetaData& metadata, std::span<const Column> listed) {
  // Each commit writes the statistics of all files.
  constexpr std::size_t kSummarizedLeavesMax = 32;
  constexpr ColumnType kWithoutBounds[] = {ColumnType::json, ColumnType::binary, ColumnType::float32,
                                           ColumnType::float64};
  const std::map<int, int> stored = leaves_by_id(*metadata.schema());
  PlainSummary summary{.rows = static_cast<std::uint64_t>(metadata.num_rows())};

  std::vector<int> summarized;
  each_column(listed, [&](const Column& column) {
    const auto found = stored.find(column.id);
    if (found == stored.end() || std::ranges::contains(kWithoutBounds, column.type)) return;
    if (metadata.schema()->Column(found->second)->max_repetition_level() == 0)
      summarized.push_back(found->second);
  });
  summarized.resize(std::min(summarized.size(), kSummarizedLeavesMax));

  for (const int leaf : summarized) {
    auto column = column_statistics(metadata, leaf);
    if (!column) return std::move(column).error();
    summary.columns.push_back(*std::move(column));
  }
  std::ranges::sort(summary.columns, {}, &ColumnStatistics::field_id);

  const auto misfits = stored.find(kMisfitFieldId);
  for (int group = 0; misfits != stored.end() && group < metadata.num_row_groups(); ++group) {
    const auto chunk = metadata.RowGroup(group)->ColumnChunk(misfits->second);
    const auto statistics = chunk->encoded_statistics();
    summary.has_misfits = summary.has_misfits || !statistics || statistics->null_count < chunk->num_values();
  }
  return summary;
}

}  // namespace

std::map<int, int> leaves_by_id(const parquet::SchemaDescriptor& schema) {
  std::map<int, int> leaves;
  for (int i = 0; i < schema.num_columns(); ++i) leaves[schema.Column(i)->schema_node()->field_id()] = i;
  return leaves;
}

std::unique_ptr<parquet::ParquetFileReader> open_plain_file(BytesView file) {
  return parquet::ParquetFileReader::Open(
      std::make_shared<arrow::io::BufferReader>(std::make_shared<arrow::Buffer>(file)),
      parquet::ReaderProperties(arrow::system_memory_pool()));
}

Result<std::unique_ptr<PlainReader>> PlainReader::open(BytesView file, std::span<const Column> columns) {
  return catch_parquet(Errc::corrupt, [&] {
    return Result<std::unique_ptr<PlainReader>>(std::make_unique<LeafwiseReader>(file, columns));
  });
}

Result<PlainSummary> summarize_plain_file(BytesView file, std::span<const Column> listed) {
  return catch_parquet(Errc::corrupt, [&] { return summary_of(*open_plain_file(file)->metadata(), listed); });
}

}  // namespace queen::lake
