#include "kafka/protocol/record_batch.h"

#include <crc32c/crc32c.h>
#include <fmt/format.h>

#include <bit>

#include "base/text.h"
#include "base/varint.h"
#include "json/reader.h"
#include "kafka/protocol/codec.h"
#include "kafka/protocol/compression.h"

namespace queen::kafka {
namespace {

struct BatchHeader {
  static constexpr std::size_t kBytes = 61, kLengthEnd = 12, kMagicAt = 16, kCrcEnd = 21;
  static constexpr std::int16_t kCompressionMask = 7, kTransactional = 0x10, kControl = 0x20;

  std::int64_t base_offset = 0;
  std::int32_t length = 0, leader_epoch = 0;
  std::int8_t magic = 2;
  std::int32_t crc = 0;
  std::int16_t attributes = 0;
  std::int32_t last_offset_delta = 0;
  std::int64_t base_time_ms = 0, max_time_ms = 0;
  BatchProducer producer;
  std::int32_t count = 0;

  void transfer(Codec codec) {
    [&](auto&... fields) { (codec(fields), ...); }(base_offset, length, leader_epoch, magic, crc, attributes,
                                                   last_offset_delta, base_time_ms, max_time_ms, producer.id,
                                                   producer.epoch, producer.first_sequence, count);
  }
};

std::uint32_t batch_crc(BytesView batch) {
  return crc32c::Crc32c(batch.data() + BatchHeader::kCrcEnd, batch.size() - BatchHeader::kCrcEnd);
}

std::uint64_t to_zigzag(std::int64_t value) {
  return static_cast<std::uint64_t>(value) << 1 ^ static_cast<std::uint64_t>(value >> 63);
}

std::int64_t take_zigzag(ByteReader& in) {
  const std::uint64_t bits = take_varint(in);
  return static_cast<std::int64_t>(bits >> 1 ^ -(bits & 1));
}

std::optional<BytesView> take_nullable(ByteReader& in) {
  const std::int64_t size = take_zigzag(in);
  if (size == -1) return std::nullopt;
  return in.take(static_cast<std::size_t>(size));
}

// As a payload, the text `null` would be read back as a null value.
bool is_json_payload(BytesView value) {
  JsonScanner scanner(value);
  JsonValue parsed;
  return scanner.value(parsed) && scanner.done() && !parsed.is_null() && is_utf8(value);
}

Reply<void> read_headers(ByteReader& in, Bytes& encoded) {
  encoded.clear();
  const auto count = static_cast<std::uint64_t>(take_zigzag(in));
  if (count > kMessageHeadersMax)
    return Failure{Code::invalid_record,
                   fmt::format("it has {} headers; the limit is {}", count, kMessageHeadersMax)};
  for (std::size_t i = 0, bytes = 0; i < count; ++i) {
    const auto name = take_nullable(in), value = take_nullable(in);
    if (!name || !is_utf8(*name)) return Failure{Code::invalid_record, "the name of a header is not UTF-8"};
    bytes += name->size() + value.value_or("").size();
    if (bytes > kMessageHeaderBytesMax)
      return Failure{Code::invalid_record,
                     fmt::format("its headers have more than {} bytes", kMessageHeaderBytesMax)};
    append_header(encoded, {*name, value});
  }
  return {};
}

// The offset in a record is not used: records get consecutive offsets in their order.
Reply<MessageContent> read_record(ByteReader in, std::int64_t base_time_ms, Bytes& headers) {
  in.take(1);  // attributes, of which none is defined
  std::int64_t time_ms = 0;
  const bool overflows = __builtin_add_overflow(base_time_ms, take_zigzag(in), &time_ms);
  take_zigzag(in);
  const auto key = take_nullable(in), value = take_nullable(in);
  if (const auto read = read_headers(in, headers); !read) return read.error();
  if (!in.done()) return Failure{Code::invalid_record, "its fields do not match its length"};
  if (overflows || time_ms < -1 || time_ms > kMessageTimestampMsMax)
    return Failure{Code::invalid_timestamp, fmt::format("its timestamp is {}; use milliseconds from 0 to {}",
                                                        time_ms, kMessageTimestampMsMax)};
  if (key && key->size() > kMessageKeyBytesMax)
    return Failure{Code::invalid_record,
                   fmt::format("its key has {} bytes; the limit is {}", key->size(), kMessageKeyBytesMax)};
  return MessageContent{value.value_or(""),
                        value && !is_json_payload(*value),
                        key,
                        time_ms == -1 ? std::nullopt : std::optional(time_ms),
                        {headers}};
}

}  // namespace

Reply<RecordBatch> read_batch(BytesView bytes) {
  BatchHeader header;
  if (bytes.size() > BatchHeader::kMagicAt && bytes[BatchHeader::kMagicAt] != header.magic)
    return Failure{Code::unsupported_for_message_format,
                   "only record format 2 is supported; upgrade the client"};
  header.transfer(Codec::reader(bytes, 0, false));
  if (bytes.size() < BatchHeader::kBytes ||
      std::cmp_not_equal(header.length, bytes.size() - BatchHeader::kLengthEnd))
    return Failure{Code::invalid_record, "the records of a partition must be exactly one batch"};
  if (static_cast<std::uint32_t>(header.crc) != batch_crc(bytes))
    return Failure{Code::corrupt_message, "the CRC of the batch does not match"};
  const auto compression = static_cast<Compression>(header.attributes & BatchHeader::kCompressionMask);
  if (compression > Compression::zstd)
    return Failure{Code::unsupported_compression_type, "use gzip, snappy, lz4, zstd or no compression"};
  if ((header.attributes & BatchHeader::kControl) != 0)
    return Failure{Code::invalid_record, "clients may not write control records"};
  if (header.count < 1 || header.last_offset_delta != header.count - 1)
    return Failure{Code::invalid_record,
                   fmt::format("the batch has {} records, and its last offset delta is {}", header.count,
                               header.last_offset_delta)};
  BatchProducer producer = header.producer.id < 0 ? BatchProducer() : header.producer;
  producer.transactional = (header.attributes & BatchHeader::kTransactional) != 0;
  if ((producer.id >= 0 || producer.transactional) && (producer.epoch < 0 || producer.first_sequence < 0))
    return Failure{Code::invalid_record, "the batch lacks its producer id, epoch or sequence number"};
  return RecordBatch{producer,           compression,
                     header.base_offset, header.base_time_ms,
                     header.count,       bytes.substr(BatchHeader::kBytes)};
}

Reply<void> read_records(const RecordBatch& batch, BytesView records,
                         FunctionRef<void(const MessageContent&)> each) {
  ByteReader in(records);
  Bytes headers;
  for (std::int32_t i = 0; i < batch.count; ++i) {
    const auto record =
        read_record(ByteReader(take_nullable(in).value_or("")), batch.base_timestamp_ms, headers);
    if (!record)
      return Failure{record.error().code,
                     fmt::format("record {} of the batch: {}", i, record.error().message)};
    each(*record);
  }
  if (!in.done()) return Failure{Code::invalid_record, "the batch has more records than its count"};
  return {};
}

void BatchWriter::add(std::int64_t offset, std::int64_t log_time_ms, const MessageContent& content,
                      std::span<const MessageHeader> extra) {
  const std::int64_t time_ms = content.timestamp_ms.value_or(log_time_ms);
  if (count_++ == 0) {
    out_.append(BatchHeader::kBytes, '\0');
    first_offset_ = offset;
    first_time_ms_ = time_ms;
  }
  last_offset_ = offset;
  max_time_ms_ = std::max(max_time_ms_, time_ms);

  // Gives each number of the record to `put`, with the bytes that follow it.
  const auto fields = [&](const auto& put) {
    const auto nullable = [&](std::optional<BytesView> bytes) {
      put(bytes ? std::ssize(*bytes) : -1, bytes.value_or(""));
    };
    const auto header = [&](const MessageHeader& one) {
      nullable(one.name);
      nullable(one.value);
    };
    put(0, "");  // attributes
    put(time_ms - first_time_ms_, "");
    put(offset - first_offset_, "");
    nullable(content.key);
    nullable(content.is_null() ? std::nullopt : std::optional(content.value));
    put((content.headers.empty() ? 0 : std::ranges::distance(content.headers)) + std::ssize(extra), "");
    if (!content.headers.empty()) std::ranges::for_each(content.headers, header);
    std::ranges::for_each(extra, header);
  };
  std::int64_t size = 0;
  fields([&](std::int64_t number, BytesView bytes) {
    size += (std::bit_width(to_zigzag(number) | 1) + 6) / 7 + std::ssize(bytes);
  });
  append_varint(out_, to_zigzag(size));
  fields([&](std::int64_t number, BytesView bytes) {
    append_varint(out_, to_zigzag(number));
    if (!bytes.empty()) out_ += bytes;
  });
}

void BatchWriter::finish(Compression compression) {
  if (count_ == 0) return;
  const std::size_t records_at = begin_ + BatchHeader::kBytes;
  const auto compressed = compress(compression, BytesView(out_).substr(records_at));
  if (compressed) out_.replace(records_at, Bytes::npos, *compressed);
  BatchHeader header{.base_offset = first_offset_,
                     .length = static_cast<std::int32_t>(out_.size() - begin_ - BatchHeader::kLengthEnd),
                     .leader_epoch = leader_epoch_,
                     .attributes = producer_.transactional ? BatchHeader::kTransactional : std::int16_t{0},
                     .last_offset_delta = static_cast<std::int32_t>(last_offset_ - first_offset_),
                     .base_time_ms = first_time_ms_,
                     .max_time_ms = max_time_ms_,
                     .producer = producer_,
                     .count = count_};
  if (compressed)
    header.attributes = static_cast<std::int16_t>(header.attributes | static_cast<int>(compression));
  Bytes bytes;
  header.transfer(Codec::writer(bytes, 0, false));
  out_.replace(begin_, bytes.size(), bytes);
  bytes.clear();
  append_be(bytes, batch_crc(BytesView(out_).substr(begin_)));
  out_.replace(begin_ + BatchHeader::kCrcEnd - bytes.size(), bytes.size(), bytes);
}

}  // namespace queen::kafka
