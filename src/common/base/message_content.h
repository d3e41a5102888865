// What a producer puts into a message: a value, and optionally a key, headers and a timestamp.
//
// The broker stores, encrypts and measures all of it as one string of bytes, the payload. The payload of a
// JSON value alone is its text; any other is *extended*. See "Payload" in docs/formats/qlog.md.
#pragma once

#include <cstdint>
#include <iterator>
#include <optional>

#include "base/bytes.h"
#include "base/json_escape.h"

namespace queen {

// Limits on what is accepted from a producer. The size of headers is that of their names and values.
inline constexpr std::size_t kMessageKeyBytesMax = 65'536, kMessageHeadersMax = 256,
                             kMessageHeaderBytesMax = 65'536;
inline constexpr std::int64_t kMessageTimestampMsMax = 253'402'300'799'999;  // the end of the year 9999

// In the replayed copy of a dead letter, the transactionId of the original.
inline constexpr std::string_view kReplayHeader = "queen-original-transaction-id";

struct MessageHeader {
  std::string_view name;           // UTF-8
  std::optional<BytesView> value;  // any bytes, or null
  bool operator==(const MessageHeader&) const = default;
};

void append_header(Bytes& encoded, const MessageHeader& header);

// A range of headers in the producer's order. Names may repeat.
struct MessageHeaders {
  class Iterator {
   public:
    using value_type = MessageHeader;
    using difference_type = std::ptrdiff_t;
    explicit Iterator(BytesView bytes) : rest_(bytes) { ++*this; }
    MessageHeader operator*() const { return header_; }
    Iterator& operator++();
    void operator++(int) { ++*this; }
    bool operator==(std::default_sentinel_t) const { return !rest_.ok(); }

   private:
    ByteReader rest_;
    MessageHeader header_;
  };

  BytesView encoded{};  // written by append_header()

  Iterator begin() const { return Iterator(encoded); }
  std::default_sentinel_t end() const { return {}; }
  bool empty() const { return encoded.empty(); }
  bool operator==(const MessageHeaders&) const = default;
};

// No JSON text starts with this byte.
inline constexpr char kExtendedPayloadTag = '\x02';
inline bool is_extended_payload(BytesView payload) {
  return payload.starts_with(kExtendedPayloadTag);
}

// Borrows all its bytes. Reading and iterating never allocate.
struct MessageContent {
  BytesView value{};    // JSON text, and empty for null; or any bytes if `binary`
  bool binary = false;  // so null, no bytes and the four bytes `null` are three different values
  std::optional<BytesView> key{};
  std::optional<std::int64_t> timestamp_ms{};  // since the epoch, 0..kMessageTimestampMsMax
  MessageHeaders headers{};

  // Reads a decrypted payload. Both an empty one and `null` are the null value. Returns nullopt if an
  // extended payload is malformed. Does not validate JSON.
  static std::optional<MessageContent> decode(BytesView payload);
  // Like decode(), but returns a malformed payload as a binary value, so that it blocks no reader.
  static MessageContent of(BytesView payload) {
    if (!is_extended_payload(payload)) return {.value = payload == "null" ? BytesView() : payload};
    return decode(payload).value_or(MessageContent{.value = payload, .binary = true});
  }

  // Appends the payload: nothing for a null value alone. Equal contents have equal payloads.
  void append_to(Bytes& out) const;
  Bytes encode() const;

  bool is_extended() const { return binary || key || timestamp_ms || !headers.empty(); }
  bool is_null() const { return !binary && value.empty(); }
  // Returns the value as JSON text, which is `null` for a binary one.
  std::string_view json() const { return binary || value.empty() ? "null" : value; }
  bool operator==(const MessageContent&) const = default;
};

// Returns at least the size of a payload in a JSON response. Keys and headers can make it many times its own.
inline std::size_t rendered_payload_bytes(BytesView payload) {
  if (!is_extended_payload(payload)) return payload.size();

  constexpr std::size_t kFieldNamesBytes = 112, kHeaderFieldNamesBytes = 40;
  const MessageContent content = MessageContent::of(payload);
  const std::size_t maybe_base64 = content.value.size() + json_escaped_bytes(content.key.value_or(""));
  std::size_t bytes = kFieldNamesBytes + maybe_base64 * 4 / 3;

  // A header may be in both `headers` and `headerList`.
  for (const auto [name, value] : content.headers)
    bytes += kHeaderFieldNamesBytes + 2 * (json_escaped_bytes(name) + json_escaped_bytes(value.value_or("")));
  return bytes;
}

}  // namespace queen
