// Decodes lake objects (docs/formats/lake.md). Input is untrusted: lengths are checked and decompression is
// bounded.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/message_content.h"
#include "base/result.h"
#include "lake/record_writer.h"

namespace queen::lake {

// A decoded record that owns its data. Typed columns are left out: they repeat parts of the payload.
struct ReadRecord {
  std::string partition;
  std::uint64_t offset = 0;
  std::string transaction_id;
  std::int64_t ts = 0;                 // µs
  std::optional<std::string> payload;  // JSON text or an extended payload; unset for null
  std::string decoded = {};            // as in Record

  // Borrows `payload`.
  MessageContent content() const { return payload ? MessageContent::of(*payload) : MessageContent(); }
};

// Reads one object sequentially, buffering one page per column or one block of text. Not thread-safe.
class RecordReader {
 public:
  virtual ~RecordReader() = default;
  // Returns the next record, or nullopt at the end. Errors: corrupt (damaged, truncated or not written by
  // Queen). Later calls repeat the error.
  Result<std::optional<ReadRecord>> next() {
    if (failed_) return *failed_;
    auto record = read();
    if (!record) failed_ = record.error();
    return record;
  }

 private:
  virtual Result<std::optional<ReadRecord>> read() = 0;

  std::optional<Error> failed_;
};

// The extension of `key` (`.jsonl.zst`, `.jsonl.gz`, `.jsonl` or `.parquet`) selects the format. `object`
// must outlive the reader. Errors: invalid (unknown extension), corrupt (bad footer), unavailable (out of
// memory). An object that takes more than about `memory_bytes_max` to decode is corrupt too.
Result<std::unique_ptr<RecordReader>> open_object(std::string_view key, BytesView object,
                                                  std::uint64_t memory_bytes_max = UINT64_MAX);

// Checks that each typed value of a Parquet object is what its payload yields. The columns are those that the
// footer lists; read_statistics() returns them. Errors: corrupt (names the column and the record),
// unavailable (out of memory).
Status verify_typed_values(BytesView object);

}  // namespace queen::lake
