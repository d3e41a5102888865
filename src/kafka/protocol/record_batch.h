// Kafka's record batches, format 2: https://kafka.apache.org/documentation/#recordbatch
#pragma once

#include <span>

#include "base/function_ref.h"
#include "base/message_content.h"
#include "kafka/protocol/errors.h"

namespace queen::kafka {

enum class Compression : std::uint8_t { none, gzip, snappy, lz4, zstd };

// Who wrote a batch. All are -1 unless the producer is idempotent.
struct BatchProducer {
  std::int64_t id = -1;
  std::int16_t epoch = -1;
  std::int32_t first_sequence = -1;
  bool transactional = false;
};

// Borrows from the bytes that it was read from.
struct RecordBatch {
  BatchProducer producer;
  Compression compression = Compression::none;
  std::int64_t base_offset = 0, base_timestamp_ms = 0;
  std::int32_t count = 0;  // at least 1; not yet compared with `records`
  BytesView records;       // compressed with `compression`
};

// Reads exactly one batch and checks its CRC. Errors: corrupt_message, invalid_record,
// unsupported_for_message_format, unsupported_compression_type.
Reply<RecordBatch> read_batch(BytesView bytes);

// Calls `each` for the records of `batch`, whose uncompressed bytes are `records`. The content is valid
// during the call. A value is `binary` unless it is JSON text that can be stored byte for byte. Errors,
// possibly after some calls: invalid_record, invalid_timestamp.
Reply<void> read_records(const RecordBatch& batch, BytesView records,
                         FunctionRef<void(const MessageContent&)> each);

// Appends one batch to `out`, or nothing if no record is added.
class BatchWriter {
 public:
  explicit BatchWriter(Bytes& out, std::int32_t leader_epoch = -1, BatchProducer producer = {})
      : out_(out), begin_(out.size()), leader_epoch_(leader_epoch), producer_(producer) {}

  // Offsets must ascend, and span less than 2^31. The record's time is `log_time_ms` if `content` has none.
  // `extra` follows the headers of `content`.
  void add(std::int64_t offset, std::int64_t log_time_ms, const MessageContent& content,
           std::span<const MessageHeader> extra = {});
  // Call it once, after the last add(). The batch is compressed only if that makes it smaller.
  void finish(Compression compression = Compression::none);

 private:
  Bytes& out_;
  const std::size_t begin_;
  const std::int32_t leader_epoch_;
  const BatchProducer producer_;
  std::int32_t count_ = 0;
  std::int64_t first_offset_ = 0, last_offset_ = 0, first_time_ms_ = 0, max_time_ms_ = 0;
};

}  // namespace queen::kafka
