// The payload section that holds a Kafka record batch. See "Stored batches" in docs/formats/qlog.md.
#pragma once

#include "qlog/format/record.h"
#include "record_batch/batch.h"

namespace queen::qlog {

// A Kafka record batch as it is stored in a message record of the log. Borrows its bytes. On disk:
//
//   | u32 raw_bytes | u16 length | producer_sub | the Kafka batch |
struct StoredBatch {
  std::uint32_t raw_bytes = 0;  // size of the batch with its records decompressed
  BytesView producer_sub;       // the authenticated identity of the batch's producer; empty = none
  BytesView batch;              // the Kafka batch; not validated, but at least as long as a batch header
};

// Returns the number of bytes that write_stored_batch() writes for a valid Kafka batch. `producer_sub`, the
// producer's authenticated identity, must have at most 65,535 bytes.
std::size_t stored_batch_bytes(const record_batch::RecordBatch& batch, BytesView producer_sub);
// Writes a Kafka batch in its on-disk form to `out`, whose size must be exactly stored_batch_bytes().
// `records_bytes` is the size of the batch's records after decompression, and `time_ms_max` is their highest
// timestamp.
void write_stored_batch(std::span<char> out, const record_batch::RecordBatch& batch, BytesView producer_sub,
                        std::size_t records_bytes, std::int64_t time_ms_max);
// Splits the on-disk form of a Kafka batch into the fields of StoredBatch. Errors: corrupt.
Result<StoredBatch> read_stored_batch(BytesView payload);

// Validates the whole Kafka batch in `record`, with the checks of a Produce request, and returns the `wanted`
// messages encoded as MessageFrames. Errors: corrupt.
Result<Bytes> frames_of_batch(const Record& record, const MessageRange& wanted);

}  // namespace queen::qlog
