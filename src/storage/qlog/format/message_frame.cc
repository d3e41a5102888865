// Encodes and decodes message frames. See "Message frame" in docs/formats/qlog.md.
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/invariant.h"
#include "qlog/format/sections.h"
#include "qlog/format/stored_batch.h"

namespace queen::qlog {
namespace {

constexpr std::uint8_t kEncrypted = 1, kZstd = 2, kTrace = 4, kSubject = 8, kNull = 16;
constexpr std::uint8_t kKnown = kEncrypted | kZstd | kTrace | kSubject | kNull;
constexpr std::size_t kTextMax = 0xFFFF;
constexpr std::size_t kFrameBytesMin = 4 + 1 + 16 + 2;

std::uint8_t flags_of(const MessageFrame& frame) {
  return static_cast<std::uint8_t>((frame.encrypted ? kEncrypted : 0) | (frame.payload_zstd ? kZstd : 0) |
                                   (frame.trace_id ? kTrace : 0) | (frame.producer_sub ? kSubject : 0) |
                                   (frame.null_payload ? kNull : 0));
}

Uuid uuid_of(ByteReader& reader) {
  return {reader.array<16>()};
}

bool decode_frame(BytesView bytes, MessageFrame& frame) {
  ByteReader reader(bytes);
  const auto flags = reader.le<std::uint8_t>();
  frame.encrypted = (flags & kEncrypted) != 0;
  frame.payload_zstd = (flags & kZstd) != 0;
  frame.null_payload = (flags & kNull) != 0;
  frame.message_id = uuid_of(reader);
  frame.transaction_id = reader.sized16();
  if ((flags & kTrace) != 0) frame.trace_id = uuid_of(reader);
  if ((flags & kSubject) != 0) frame.producer_sub = reader.sized16();
  frame.payload = reader.rest();
  return reader.ok() && (flags & ~kKnown) == 0 && (!frame.null_payload || frame.payload.empty());
}

}  // namespace

std::size_t encoded_bytes(const MessageFrame& frame) {
  return kFrameBytesMin + frame.transaction_id.size() + (frame.trace_id ? sizeof(Uuid) : 0) +
         (frame.producer_sub ? sizeof(std::uint16_t) + frame.producer_sub->size() : 0) + frame.payload.size();
}

void append_frame(Bytes& to, const MessageFrame& frame) {
  const std::size_t at = to.size();
  to.resize(at + encoded_bytes(frame));
  write_frame(std::span(to).subspan(at), frame);
}

std::size_t write_frame(std::span<char> to, const MessageFrame& frame) {
  INVARIANT(frame.transaction_id.size() <= kTextMax, "transactionId of {} bytes",
            frame.transaction_id.size());
  INVARIANT(!frame.producer_sub || frame.producer_sub->size() <= kTextMax, "producer subject of {} bytes",
            frame.producer_sub->size());
  INVARIANT(!frame.null_payload || frame.payload.empty(), "null payload with {} bytes", frame.payload.size());
  const std::size_t size = encoded_bytes(frame);
  INVARIANT(size <= to.size(), "a frame of {} bytes, with room for {}", size, to.size());

  char* at = to.data();
  const auto number = [&at](auto value) { store_le(std::exchange(at, at + sizeof value), value); };
  const auto bytes = [&at](BytesView value) { at += value.copy(at, value.size()); };
  const auto sized16 = [&](BytesView value) {
    number(static_cast<std::uint16_t>(value.size()));
    bytes(value);
  };

  number(static_cast<std::uint32_t>(size - sizeof(std::uint32_t)));
  number(flags_of(frame));
  bytes(frame.message_id.view());
  sized16(frame.transaction_id);
  if (frame.trace_id) bytes(frame.trace_id->view());
  if (frame.producer_sub) sized16(*frame.producer_sub);
  bytes(frame.payload);
  return size;
}

bool read_frame(ByteReader& frames, MessageFrame& frame) {
  const BytesView bytes = frames.sized32();
  return frames.ok() && decode_frame(bytes, frame);
}

Status decode_frames(BytesView payload, std::uint32_t count, const MessageRange& wanted,
                     std::vector<MessageFrame>& frames) {
  // `count` is untrusted, so bound the allocation by the payload size.
  const std::uint64_t end = std::min<std::uint64_t>(wanted.end, count);
  frames.reserve(std::min(end - std::min(wanted.first, end), payload.size() / kFrameBytesMin));

  ByteReader reader(payload);
  MessageFrame skipped;
  for (std::uint32_t i = 0; i < count; ++i)
    if (!read_frame(reader, i >= wanted.first && i < end ? frames.emplace_back() : skipped))
      return Error{Errc::corrupt, fmt::format("message frame {} of {} is damaged", i, count)};

  if (!reader.done())
    return Error{Errc::corrupt,
                 fmt::format("{} trailing bytes after {} message frames", reader.left(), count)};
  return {};
}

Result<std::vector<MessageFrame>> decode_frames(BytesView payload, std::uint32_t count) {
  std::vector<MessageFrame> frames;
  if (Status decoded = decode_frames(payload, count, {}, frames); !decoded) return std::move(decoded).error();
  return frames;
}

Status decode_messages(const Record& record, const MessageRange& wanted, DecodedMessages& out) {
  out.frames.clear();
  out.buffer.reset();
  BytesView payload = record.payload();
  if (record.compressed && section_head(payload)) {
    const auto table = decode_section_table(payload, record.count, payload.size());
    if (!table) return table.error();
    const auto sections = sections_with(*table, wanted);
    return decode_sections(sections, sections.empty() ? "" : payload.substr(sections.front().position),
                           wanted, out);
  }

  if (record.batch || record.compressed) {
    auto raw = record.batch ? frames_of_batch(record, wanted) : decompress_payload(payload);
    if (!raw) return raw.error();
    out.buffer = std::make_shared<const Bytes>(*std::move(raw));
    payload = *out.buffer;
  }

  if (record.batch) {
    for (ByteReader in(payload); in.ok() && !in.done();) read_frame(in, out.frames.emplace_back());
    return {};
  }

  return decode_frames(payload, record.count, wanted, out.frames);
}

Result<DecodedMessages> decode_messages(const Record& record, const MessageRange& wanted) {
  DecodedMessages out;
  if (Status decoded = decode_messages(record, wanted, out); !decoded) return std::move(decoded).error();
  return out;
}

}  // namespace queen::qlog
