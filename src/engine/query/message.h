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

// A message read from the log. The views point into Messages::buffers.
struct Message {
  std::uint64_t offset = 0;
  std::int64_t ts_us = 0;
  Uuid id;
  std::string_view transaction_id;
  std::optional<Uuid> trace_id;
  std::optional<std::string_view> producer_sub;
  bool null_payload = false;
  bool encrypted = false;    // stored encrypted; stays true after decryption
  std::string_view payload;  // read it with MessageContent::of(); until decryption, it is the envelope
  // Is 0 unless FetchEntry::stored_batches was set. If it is not 0, `payload` is a Kafka record batch of that
  // many messages from `offset` on, and the ids are not set.
  std::uint32_t batch_records = 0;

  std::uint64_t end_offset() const { return offset + std::max(batch_records, 1U); }  // exclusive
  // Returns the bytes that the message's fields of variable length take in a JSON response.
  std::uint64_t rendered_bytes() const {
    return rendered_payload_bytes(payload) + json_escaped_bytes(transaction_id) +
           json_escaped_bytes(producer_sub.value_or(""));
  }
};
struct Messages {
  std::vector<Message> messages;
  std::vector<std::shared_ptr<const Bytes>> buffers;
  std::optional<RequestError> key_error{};  // the read ended before a message whose key this node lacks

  // Returns the sum of rendered_bytes() over the messages.
  std::uint64_t bytes() const {
    std::uint64_t sum = 0;
    for (const Message& message : messages) sum += message.rendered_bytes();
    return sum;
  }

  // Removes the messages after the one that takes bytes() above `bytes_max`. Returns the new bytes().
  std::uint64_t shorten_to(std::uint64_t bytes_max) {
    std::uint64_t sum = 0;
    std::size_t count = 0;
    while (count < messages.size() && sum <= bytes_max) sum += messages[count++].rendered_bytes();
    messages.resize(count);
    return sum;
  }
};

}  // namespace queen::query
