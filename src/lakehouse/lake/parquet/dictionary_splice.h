// Splices a leaf of few distinct strings by their positions in its dictionary, so that only the distinct ones
// are hashed and compared. The new dictionary has only the strings of the copied rows: an erased row leaves
// none behind.
#pragma once

#include <parquet/column_reader.h>
#include <parquet/column_writer.h>

#include <memory>
#include <span>

#include "lake/plain_file.h"

namespace queen::lake {

// Writes the whole leaf, or else nothing and returns false: if it is repeated or not of strings, if an input
// does not expose a dictionary, or if the new one is empty or too large. The readers are used up either way.
// May throw (exceptions.h).
bool splice_by_dictionary(std::span<const std::shared_ptr<parquet::ColumnReader>> inputs,
                          std::span<const RowRun> runs, parquet::ColumnWriter& writer);

}  // namespace queen::lake
