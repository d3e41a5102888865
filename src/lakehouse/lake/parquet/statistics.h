// The statistics of one leaf, for the readers of both kinds of Parquet file.
#pragma once

#include <parquet/metadata.h>

#include "lake/statistics.h"

namespace queen::lake {

// Merges those of all row groups. The leaf is in no list or map. May throw (exceptions.h). Errors: corrupt.
Result<ColumnStatistics> column_statistics(const parquet::FileMetaData& metadata, int index);

}  // namespace queen::lake
