// The payload section that holds a Kafka record batch. See "Stored batches" in docs/formats/qlog.md.
#pragma once

#include "qlog/format/record.h"
#include "record_batch/batch.h"

namespace queen::qlog {

// Borrows its bytes.
struct StoredBatch {
  std::uint32_t raw_bytes = 0;  // of the batch with its records decompressed
  BytesView producer_sub;       // of all its messages, unless it is empty
  BytesView batch;              // not validated, but at least a header
};

// Returns the size of the payload section for a valid batch. `producer_sub` has at most 65,535 bytes.
std::size_t stored_batch_bytes(const record_batch::RecordBatch& batch, BytesView producer_sub);
// Writes that section to `out`, which has exactly its size. The records have `records_bytes` after
// decompression, and `time_ms_max` is their highest timestamp.
void write_stored_batch(std::span<char> out, const record_batch::RecordBatch& batch, BytesView producer_sub,
                        std::size_t records_bytes, std::int64_t time_ms_max);
// Splits a payload section. Errors: corrupt.
Result<StoredBatch> read_stored_batch(BytesView payload);

// Validates the whole batch of `record` as Produce does, and returns the frames of the wanted messages.
// Errors: corrupt.
Result<Bytes> frames_of_batch(const Record& record, const MessageRange& wanted);

}  // namespace queen::qlog
