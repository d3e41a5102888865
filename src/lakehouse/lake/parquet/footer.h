// Parses the footer of an untrusted Parquet object and checks that a Queen writer could have produced it.
#pragma once

#include <parquet/metadata.h>

#include <memory>

#include "base/bytes.h"
#include "base/result.h"
#include "lake/columns.h"

namespace queen::lake {

// The schema is the fixed columns followed by `typed_columns` and any message and identity columns. Each row
// group has 1 to kRowGroupRowsMax rows. The chunks are contiguous from the magic to `pages_end`.
struct Footer {
  std::shared_ptr<parquet::FileMetaData> metadata;  // as libparquet returns it
  Columns typed_columns;
  std::int64_t pages_end = 0;
};

// `tail` is the object, or a suffix of it that holds the footer. Errors: corrupt, unavailable (out of
// memory).
Result<Footer> read_footer(BytesView tail);

// Limits what Thrift may allocate. `pool` must outlive every user of the result.
parquet::ReaderProperties reader_properties(arrow::MemoryPool* pool);

// The position of the chunk's first page in the object.
std::int64_t start_of(const parquet::ColumnChunkMetaData& chunk);

}  // namespace queen::lake
