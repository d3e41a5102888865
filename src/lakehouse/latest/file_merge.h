// Merges sorted changes into one file of rows. No I/O; not thread-safe.
//
// It looks up the changes among the file's keys. The new rows go to a file of their own, the *delta*, and the
// result is a list of runs of rows, from which lake::Splice makes the new file without looking at the
// unchanged ones:
//
//   old file   a  b  c  d  e  f          runs:  old 0-1, delta 0, old 3, delta 1, old 5
//   changes          c'    e: delete
//                          e2
#pragma once

#include <functional>

#include "latest/backlog.h"
#include "latest_format/row_layout.h"

namespace queen::latest {

inline constexpr std::uint32_t kOldInput = 0, kDeltaInput = 1;

// Consecutive rows of the result.
struct MergedRows {
  Bytes delta = {};  // empty if no row is new
  lake::PlainUse delta_use = lake::PlainUse::stored;
  std::vector<lake::RowRun> runs = {};
  std::uint64_t rows = 0, estimated_bytes = 0;
};

class FileMerge {
 public:
  struct Parts {
    const RowLayout& layout;
    RowEncoder& encoder;
    SortedChanges& changes;
    // Selects the rows that go without a change, by their key, partition, time and generation. May be empty.
    const std::function<bool(const Change&)>& is_removed;
    BytesView file;                // with the columns of `layout`; empty if the table has none
    std::optional<BytesView> end;  // the first key of the next file
    std::uint64_t delta_rows_max = 0, delta_bytes_max = 0;
  };
  explicit FileMerge(const Parts& parts) : parts_(parts) {}

  // Returns true if it cannot go on: it is_done(), is_delta_full(), or the changes need a fetch. Errors:
  // those of lake/plain_file.h.
  Result<bool> step(std::uint64_t bytes);
  bool is_done() const { return is_done_; }
  bool is_delta_full() const;
  // Whether the rows differ from those of the file.
  bool has_changed() const { return has_changed_; }
  // Returns the rows since the last call.
  Result<MergedRows> take_rows();

 private:
  Status open();
  Status keep_old_rows(std::uint64_t end);
  Status apply(const Change& change, bool replaces);
  void add_run(std::uint32_t input, std::uint64_t first, std::uint64_t rows);

  const Parts parts_;
  bool is_open_ = false, is_done_ = false, has_changed_ = false;

  std::unique_ptr<lake::SortedKeys> keys_;
  std::optional<RowDecoder> labels_, whole_rows_;
  std::uint64_t old_rows_ = 0, old_index_ = 0;

  std::unique_ptr<lake::PlainWriter> delta_;
  MergedRows merged_;
};

}  // namespace queen::latest
