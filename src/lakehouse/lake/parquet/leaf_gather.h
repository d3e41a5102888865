// Splices a leaf that has one cell for each row: it decodes the inputs into an array, and picks the rows from
// that. Unlike copying run by run, this costs no more when the runs are short.
//
// Strings are picked by their indexes in a dictionary, so only the distinct ones are hashed and compared. The
// new dictionary has only those of the picked rows: an erased row leaves none behind.
#pragma once

#include <span>
#include <vector>

#include "lake/parquet/plain_leaves.h"

namespace queen::lake {

// Every function may throw (exceptions.h).
class LeafGather {
 public:
  // `inputs` must outlive it.
  LeafGather(const GroupReaders& inputs, std::span<const RowRun> runs);

  // Writes the whole leaf and returns true, or else writes nothing: for a list with several elements, a wide
  // decimal, or strings that need too large a dictionary.
  bool write(int leaf, parquet::ColumnWriter& writer);

 private:
  std::size_t all_decoded_rows() const;
  template <class Type>
  void write_numbers(int leaf, parquet::ColumnWriter& writer);
  bool write_nulls(int leaf, parquet::ColumnWriter& writer);
  bool write_strings(int leaf, parquet::ColumnWriter& writer);

  const GroupReaders& inputs_;
  // The array has this many of the first rows of each input, one input after the other.
  std::vector<std::size_t> decoded_rows_;
  std::vector<std::uint32_t> picked_;      // positions in the array
  std::vector<std::int16_t> repetitions_;  // all 0
};

}  // namespace queen::lake
