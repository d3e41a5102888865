// The writers behind make_writer().
#pragma once

#include <memory>

#include "lake/parquet/limits.h"
#include "lake/record_writer.h"

namespace queen::lake {

std::unique_ptr<RecordWriter> make_jsonl_writer(Codec codec, MessageColumns message_columns);

// Production uses the defaults. Tests may set smaller limits.
struct RowGroupLimits {
  std::uint64_t rows = kRowGroupRowsMax;
  std::uint64_t bytes = kRowGroupBytesMax;  // uncompressed; a larger record gets its own group
};
std::unique_ptr<RecordWriter> make_parquet_writer(Codec codec, Origin origin, RowGroupLimits limits = {},
                                                  const Columns& columns = {},
                                                  MessageColumns message_columns = MessageColumns::no);

}  // namespace queen::lake
