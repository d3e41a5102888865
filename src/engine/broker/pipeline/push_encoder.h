// Turns the items of a push into log frames, grouped by partition and compressed. Runs on the caller's
// thread.
#pragma once

#include <span>
#include <string_view>

#include "machine/commands/push.h"
#include "qlog/format/compressor_pool.h"
#include "query/state/encryption_keys.h"
#include "record_batch/batch.h"

namespace queen::broker {

// Encrypts payloads while a command is prepared, so that plaintext never reaches the log.
// Serves one request. It reads the store, so the caller must not hold the store lock.
class PayloadEncryptor {
 public:
  // The arguments must outlive the encryptor. `cipher` is null if this node has no encryption key.
  PayloadEncryptor(const crypto::PayloadCipher* cipher, const query::StateReads& state,
                   std::string_view tenant)
      : keys_(cipher, state), state_(state), tenant_(tenant) {}

  // Makes should_encrypt() true for every queue. Requires that activate_key() has succeeded.
  void encrypt_for_all_queues() { all_queues_ = true; }
  // Returns true if the queue has encryption enabled and this node may encrypt. The planner checks the queue
  // again and rejects plaintext with `encryption_required`.
  bool should_encrypt(std::string_view queue) const;
  // Returns the encrypted form (the envelope) of a payload. Requires that should_encrypt() is true for its
  // queue.
  Bytes encrypt(std::string_view payload) const;

 private:
  query::EncryptionKeys keys_;
  const query::StateReads& state_;
  std::string_view tenant_;
  bool all_queues_ = false;
};

// One item of a push. The views point into the request body or its arena.
struct PushItem {
  std::string_view queue;
  std::string_view partition;  // never empty
  std::string_view payload;    // as MessageContent encodes it; empty for null
  bool null_payload = false;
  std::optional<std::string_view> transaction_id;
  std::optional<Uuid> trace_id;
  std::optional<Uuid> message_id;  // generated if absent
};

// Locates a pushed item in the push command and in its outcome, by batch and index in that batch, and gives
// its message id.
struct PushItemRef {
  std::uint32_t batch = 0, index = 0;
  Uuid id;
};
struct EncodeOptions {
  std::int64_t wall_us = 0;
  Random& random;
  qlog::CompressorPool& compressors;
  int zstd_level = 1;
  std::uint64_t batch_bytes_max = 0;
  const PayloadEncryptor* encryptor = nullptr;  // null = no encryption
  // The producer's authenticated subject. It is recorded in every message, unless it is empty.
  std::string producer_sub{};
  // A partition's messages continue in a new batch once the current batch has this encoded size. Only a
  // ProduceCommand may have several batches for one partition.
  std::size_t split_bytes = SIZE_MAX;
  // Says whether every node reads large batches in sections (qlog/format/sections.h). Null = they do not.
  const query::StateReads* state = nullptr;
};
using PushPlaces = SmallVector<PushItemRef, 1>;
struct EncodedPush {
  machine::PushCommand command;
  PushPlaces places;  // each pushed item's position in `command` and its message id, in request order
};
// Encodes `items` as one batch for each partition. The batches share their buffers, and borrow nothing from
// `items`.
EncodedPush encode_push(std::span<const PushItem> items, const EncodeOptions& options);

// A valid Kafka record batch that is stored as it is. The views point into the request.
struct BatchToStore {
  std::string_view queue, partition;
  record_batch::RecordBatch batch;
  std::size_t records_bytes = 0;  // the size of the records after decompression; below 256 MiB
  std::int64_t time_ms_max = 0;   // the highest timestamp of the batch's records
};
// Returns a push command that stores the Kafka record batch `given` as it is. The batch is never encrypted,
// and the result borrows nothing from it.
machine::PushCommand encode_stored_batch(const BatchToStore& given, const EncodeOptions& options);

// Moves the transaction id hashes and payloads of `batches` into a new buffer that holds nothing else. The
// log entry refers to these bytes, and would otherwise keep the whole buffer of the push in memory.
void repack_for_entry(std::span<machine::PushBatch> batches);

}  // namespace queen::broker
