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
  // Each input has a run, and those of one input ascend.
  GroupSplice(const PlainFormat& format, GroupReaders inputs, std::vector<RowRun> runs);
  GroupSplice(const GroupSplice&) = delete;
  ~GroupSplice();

  bool is_done() const { return !leaf_ && next_leaf_ == group_.num_columns(); }
  // Copies some values, and returns about how many bytes they have.
  std::uint64_t step();
  // Returns a file with only this row group.
  std::shared_ptr<arrow::Buffer> finish() const;

 private:
  std::uint64_t begin_leaf();
  std::uint64_t copy_some_rows();

  PlainOutput output_;
  parquet::RowGroupWriter& group_;
  const GroupReaders inputs_;
  const std::vector<RowRun> runs_;
  LeafGather gather_{inputs_, runs_};

  int next_leaf_ = 0;
  std::unique_ptr<LeafSplice> leaf_;
  std::size_t run_ = 0;
};

}  // namespace queen::lake
