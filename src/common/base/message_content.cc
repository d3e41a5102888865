#include "base/message_content.h"

#include "base/text.h"
#include "base/varint.h"

namespace queen {
namespace {

constexpr unsigned kContentBinary = 1, kContentKey = 2, kContentTimestamp = 4, kContentHeaders = 8;

unsigned content_flags(const MessageContent& content) {
  return (content.binary ? kContentBinary : 0) | (content.key ? kContentKey : 0) |
         (content.timestamp_ms ? kContentTimestamp : 0) | (content.headers.empty() ? 0 : kContentHeaders);
}

void append_with_size(Bytes& out, BytesView bytes) {
  append_varint(out, bytes.size());
  out += bytes;
}

MessageHeader take_header(ByteReader& in) {
  MessageHeader header{in.take(take_varint(in)), std::nullopt};
  if (const std::uint64_t size = take_varint(in); size > 0) header.value = in.take(size - 1);
  return header;
}

bool are_valid_headers(BytesView encoded) {
  for (ByteReader in(encoded); in.left() > 0;) {
    const std::string_view name = take_header(in).name;
    if (!in.ok() || !is_utf8(name)) return false;
  }
  return true;
}

}  // namespace

void append_header(Bytes& encoded, const MessageHeader& header) {
  append_with_size(encoded, header.name);
  append_varint(encoded, header.value ? header.value->size() + 1 : 0);
  if (header.value) encoded += *header.value;
}

MessageHeaders::Iterator& MessageHeaders::Iterator::operator++() {
  header_ = take_header(rest_);
  return *this;
}

std::optional<MessageContent> MessageContent::decode(BytesView payload) {
  if (!is_extended_payload(payload)) return of(payload);
  ByteReader in(payload.substr(1));
  const unsigned flags = in.le<std::uint8_t>();
  MessageContent out{.binary = (flags & kContentBinary) != 0};
  if ((flags & kContentKey) != 0) out.key = in.take(take_varint(in));
  if ((flags & kContentTimestamp) != 0) {
    const std::uint64_t ms = take_varint(in);
    if (ms > std::uint64_t{kMessageTimestampMsMax}) return std::nullopt;
    out.timestamp_ms = static_cast<std::int64_t>(ms);
  }
  if ((flags & kContentHeaders) != 0) out.headers.encoded = in.take(take_varint(in));
  out.value = in.rest();
  if (!in.ok() || flags == 0 || flags != content_flags(out) || !are_valid_headers(out.headers.encoded))
    return std::nullopt;
  return out;
}

void MessageContent::append_to(Bytes& out) const {
  if (is_extended()) {
    out += kExtendedPayloadTag;
    out += static_cast<char>(content_flags(*this));
    if (key) append_with_size(out, *key);
    if (timestamp_ms) append_varint(out, static_cast<std::uint64_t>(*timestamp_ms));
    if (!headers.empty()) append_with_size(out, headers.encoded);
  }
  out += value;
}

Bytes MessageContent::encode() const {
  Bytes out;
  out.reserve(2 + 3 * kVarintBytesMax + key.value_or("").size() + headers.encoded.size() + value.size());
  append_to(out);
  return out;
}

}  // namespace queen
