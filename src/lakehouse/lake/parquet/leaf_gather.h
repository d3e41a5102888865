// Splices a leaf that has one cell for each row, and whose values are integers or in a dictionary: it decodes
// the inputs into arrays, picks the runs from those, and encodes whole pages (page_encodings.h).
//
// Values in a dictionary are picked by their indexes, so only the distinct ones are hashed and compared. The
// new dictionary has only those of the picked rows: an erased row leaves none behind.
#pragma once

#include <span>
#include <vector>

#include "lake/parquet/plain_leaves.h"

namespace queen::lake {

// Where the pages of a leaf in one row group go.
struct ChunkOutput {
  const parquet::WriterProperties& properties;
  parquet::ColumnChunkMetaDataBuilder& entry;
  parquet::PageWriter& pages;
};

// Every function may throw (exceptions.h).
class LeafGather {
 public:
  // `inputs` and `runs` must outlive it.
  LeafGather(const GroupReaders& inputs, std::span<const RowRun> runs);

  // Writes and closes the whole chunk, and returns the size of its pages before compression. Or else it
  // writes nothing: for a list with several elements, booleans, or values that need too large a dictionary.
  std::optional<std::int64_t> write(int leaf, const ChunkOutput& output) const;

 private:
  template <class Type>
  std::int64_t write_deltas(int leaf, const ChunkOutput& output) const;
  template <class Type>
  std::optional<std::int64_t> write_indexes(int leaf, const ChunkOutput& output) const;

  const GroupReaders& inputs_;
  const std::span<const RowRun> runs_;
  std::vector<std::size_t> decoded_rows_;  // of each input, through its last run
};

}  // namespace queen::lake
