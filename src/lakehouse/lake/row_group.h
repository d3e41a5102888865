// Reads a Parquet object one row group at a time. A row group is one range of the object and can be decoded
// without the footer, so it takes one request (docs/formats/lake.md, "Ranged reads"). All input is untrusted.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "lake/record_writer.h"

namespace queen::lake {

struct ColumnChunk {
  std::uint32_t field_id = 0;
  std::uint64_t position = 0;  // from the start of the row group
  std::uint64_t bytes = 0, values = 0;
};

struct RowGroup {
  std::uint64_t position = 0, bytes = 0;  // in the object
  std::uint64_t rows = 0;
  std::uint64_t decoded_bytes = 0;  // of `chunks` before compression, as the footer declares it
  Codec codec = Codec::zstd;
  std::vector<ColumnChunk> chunks = {};  // without the typed columns
  // Inclusive bounds, as wide as possible where the footer has none.
  std::string min_partition = {};
  std::optional<std::string> max_partition = {};
  std::int64_t max_offset = INT64_MAX, min_ts = 0, max_ts = INT64_MAX;

  bool has_field(int field_id) const;
};

// Returns the row groups in order. They fill the object from its fifth byte to the footer. `tail` is the
// object, or a suffix of at least footer_bytes() (statistics.h). Decoding a hostile footer takes up to 256
// times its size. Thread-safe. Errors: corrupt, unavailable (out of memory).
Result<std::vector<RowGroup>> read_row_groups(BytesView tail, std::uint64_t object_bytes);

// Checks, without allocating, that decoding the footer in `tail` takes at most about `memory_bytes_max`.
// Thread-safe. Errors: corrupt.
Status check_footer_memory(BytesView tail, std::uint64_t memory_bytes_max);

// With `json`, a record's payload is only its JSON value, which is not checked, and it has no identity.
enum class RecordParts : bool { all, json };

// Holds one page per column, and checks the checksums of the pages that have one. Not thread-safe.
class RowCursor {
 public:
  virtual ~RowCursor() = default;
  // Returns the next record, which is valid until the next call, or null at the end. The order of the records
  // is not checked. Errors: corrupt, unavailable (out of memory); discard the cursor then.
  virtual Result<const Record*> next() = 0;
  // The size of the decoded pages that it holds now.
  virtual std::uint64_t memory_bytes() const = 0;
};

// `bytes` is the range of `group` and must outlive the cursor. Pages that need more than `memory_bytes_max`,
// or 1 GiB, are corrupt. Errors: as RowCursor::next().
Result<std::unique_ptr<RowCursor>> open_row_group(const RowGroup& group, BytesView bytes,
                                                  std::uint64_t memory_bytes_max = UINT64_MAX,
                                                  RecordParts parts = RecordParts::all);

}  // namespace queen::lake
