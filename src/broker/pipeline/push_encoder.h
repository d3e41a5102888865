// Turns the items of a push into log frames, grouped by partition and compressed. Runs on the caller's
// thread.
#pragma once

#include <span>
#include <vector>

#include "broker/pipeline/payload_encryptor.h"
#include "machine/model/push_command.h"
#include "qlog/format/compressor_pool.h"

namespace queen::broker {

// One item of a push. The views point into the request body or its arena.
struct PushItem {
  std::string_view queue;
  std::string_view partition;  // never empty
  std::string_view payload;    // JSON text; empty for null
  bool null_payload = false;
  std::optional<std::string_view> transaction_id;
  std::optional<Uuid> trace_id;
  std::optional<Uuid> message_id;  // generated if absent
};

// An item's position in the command and its outcome, and its message id.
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
  std::string producer_sub{};                   // recorded in every message, unless empty
};
struct EncodedPush {
  machine::PushCommand command;
  std::vector<PushItemRef> places;  // aligned with the items
};
EncodedPush encode_push(std::span<const PushItem> items, const EncodeOptions& options);

}  // namespace queen::broker
