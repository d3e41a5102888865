// Writes one row group from runs of the rows of others, one leaf at a time.
#pragma once

#include <memory>
#include <vector>

#include "lake/parquet/leaf_gather.h"

namespace queen::lake {

class LeafSplice;

// Every function may throw (exceptions.h).
class GroupSplice {
 public:
  // Appends the group to `stream`, and describes it in `entry`. Each input has a run, and those of one input
  // ascend.
  GroupSplice(const PlainFormat& format, GroupReaders inputs, std::vector<RowRun> runs,
              std::shared_ptr<BytesStream> stream, parquet::RowGroupMetaDataBuilder& entry);
  GroupSplice(const GroupSplice&) = delete;
  ~GroupSplice();

  bool is_done() const { return !leaf_ && next_leaf_ == entry_.num_columns(); }
  // Copies some values, and returns about how many bytes they have.
  std::uint64_t step();
  void finish();

 private:
  std::uint64_t begin_leaf();
  std::uint64_t copy_some_rows();

  const parquet::WriterProperties& properties_;
  const std::shared_ptr<BytesStream> stream_;
  parquet::RowGroupMetaDataBuilder& entry_;
  const GroupReaders inputs_;
  const std::vector<RowRun> runs_;
  const LeafGather gather_{inputs_, runs_};

  int next_leaf_ = 0;
  std::int64_t uncompressed_bytes_ = 0;
  std::shared_ptr<parquet::ColumnWriter> writer_;
  std::unique_ptr<LeafSplice> leaf_;
  std::size_t run_ = 0;
};

}  // namespace queen::lake
