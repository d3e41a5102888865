// The payload section that holds a Kafka record batch. See "Stored batches" in docs/formats/qlog.md.
#pragma once

#include "qlog/format/record.h"
#include "record_batch/batch.h"

namespace queen::qlog {

// A decoded payload section, which borrows its bytes. On disk:
//
//   | u32 raw_bytes | u16 length | producer_sub | the Kafka batch |
struct StoredBatch {
  std::uint32_t raw_bytes = 0;  // size of the batch with its records decompressed
  BytesView producer_sub;       // the producer subject of all its messages; empty = none
  BytesView batch;              // not validated, but at least as long as a batch header
};

// Returns the size of the payload section for a valid batch. `producer_sub` has at most 65,535 bytes.
std::size_t stored_batch_bytes(const record_batch::RecordBatch& batch, BytesView producer_sub);
// Writes the payload section to `out`, which must have exactly stored_batch_bytes(). `records_bytes` is the
// size of the batch's records after decompression, and `time_ms_max` is their highest timestamp.
void write_stored_batch(std::span<char> out, const record_batch::RecordBatch& batch, BytesView producer_sub,
                        std::size_t records_bytes, std::int64_t time_ms_max);
// Splits a payload section. Errors: corrupt.
Result<StoredBatch> read_stored_batch(BytesView payload);

// Validates the whole batch of `record` as Produce does, and returns the frames of the wanted messages.
// Errors: corrupt.
Result<Bytes> frames_of_batch(const Record& record, const MessageRange& wanted);

}  // namespace queen::qlog
