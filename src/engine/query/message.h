// Messages as a read returns them, from the log or from the lake.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/message_content.h"
#include "base/request_error.h"
#include "base/unique_function.h"

namespace queen::query {

// Says on which thread a read continues after it has waited for the lake. The rest of the read is passed to
// `post`, and may block on the disk. Without `post`, a read that needs the lake fails at once with
// lake_unavailable.
struct Resume {
  std::function<void(UniqueFunction<void()> work)> post = {};
};

// A message read from the log. Its string views point into Messages::buffers.
struct Message {
  std::uint64_t offset = 0;
  std::int64_t ts_us = 0;
  Uuid id;
  std::string_view transaction_id;
  std::optional<Uuid> trace_id;
  std::optional<std::string_view> producer_sub;
  bool null_payload = false;
  bool encrypted = false;  // the payload is stored encrypted; stays true after decryption
  // Parse it with MessageContent::of(). If the message is encrypted, this is the ciphertext envelope until it
  // has been decrypted.
  std::string_view payload;
  // If not 0, `payload` is an undecoded Kafka record batch of this many messages from `offset` on, and the
  // ids are not set. Always 0 unless the fetch set FetchEntry::stored_batches.
  std::uint32_t batch_records = 0;

  // Returns the offset after this message, or after the Kafka batch that it holds.
  std::uint64_t end_offset() const { return offset + std::max(batch_records, 1U); }
  // Returns the bytes that the message's fields of variable length take in a JSON response.
  std::uint64_t rendered_bytes() const {
    return rendered_payload_bytes(payload) + json_escaped_bytes(transaction_id) +
           json_escaped_bytes(producer_sub.value_or(""));
  }
};
struct Messages {
  std::vector<Message> messages;
  std::vector<std::shared_ptr<const Bytes>> buffers;
  // Set if the read ended before a message whose encryption key this node lacks.
  std::optional<RequestError> key_error{};

  // Returns the bytes that the messages' fields of variable length take in a JSON response.
  std::uint64_t bytes() const {
    std::uint64_t sum = 0;
    for (const Message& message : messages) sum += message.rendered_bytes();
    return sum;
  }

  // Keeps the messages up to and including the one that takes their size in JSON above `bytes_max`, and
  // removes the rest. Returns the size of those kept.
  std::uint64_t shorten_to(std::uint64_t bytes_max) {
    std::uint64_t sum = 0;
    std::size_t count = 0;
    while (count < messages.size() && sum <= bytes_max) sum += messages[count++].rendered_bytes();
    messages.resize(count);
    return sum;
  }
};

}  // namespace queen::query
