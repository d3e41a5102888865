// Encodes batches of rows with libparquet. It uses the column writers rather than ParquetFileWriter, which
// cannot truncate string statistics: it copies the smallest and largest value whole and then omits them.
#pragma once

#include <memory>
#include <span>

#include "lake/record_writer.h"
#include "lake/typed/cell.h"

namespace queen::lake {

// The output depends on where batches and row groups end. Every method may throw (see exceptions.h), after
// which the object must be discarded. Not thread-safe.
class FileEncoder {
 public:
  FileEncoder(Codec codec, Origin origin, const Columns& columns);
  ~FileEncoder();

  // Appends rows to the open row group, or to a new one. `cells` holds at least one row, row after row, and
  // is borrowed until return.
  void write_batch(std::span<const Cell> cells);
  // Does nothing if no row group is open.
  void close_row_group();
  // Closes the row group and returns the file.
  Bytes finish();

 private:
  struct State;
  const std::unique_ptr<State> state_;
};

}  // namespace queen::lake
