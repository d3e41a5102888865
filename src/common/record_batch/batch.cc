#include "record_batch/batch.h"

#include <crc32c/crc32c.h>
#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <utility>

#include "base/text.h"
#include "base/varint.h"
#include "json/reader.h"

namespace queen::record_batch {
namespace {

struct BatchHeader {
  static constexpr std::size_t kLengthAt = 8, kLengthEnd = 12, kMagicAt = 16, kCrcAt = 17, kCrcEnd = 21;
  static constexpr std::int16_t kCompressionMask = 7, kAppendTime = 8, kTransactional = 0x10, kControl = 0x20;

  std::int64_t base_offset = 0;
  std::int32_t length = 0, leader_epoch = 0;
  std::int8_t magic = 2;
  std::int32_t crc = 0;
  std::int16_t attributes = 0;
  std::int32_t last_offset_delta = 0;
  std::int64_t base_time_ms = 0, max_time_ms = 0;
  BatchProducer producer;
  std::int32_t count = 0;

  void each_field(const auto& visit) {
    [&](auto&... fields) { (visit(fields), ...); }(base_offset, length, leader_epoch, magic, crc, attributes,
                                                   last_offset_delta, base_time_ms, max_time_ms, producer.id,
                                                   producer.epoch, producer.first_sequence, count);
  }
};

std::uint32_t batch_crc(BytesView batch) {
  return crc32c::Crc32c(batch.data() + BatchHeader::kCrcEnd, batch.size() - BatchHeader::kCrcEnd);
}

// Returns the end of what it has written.
char* put_be(char* to, std::integral auto number) {
  for (std::size_t i = sizeof number; i-- > 0;) *to++ = static_cast<char>(number >> 8 * i);
  return to;
}

// The fields that `bytes` lacks are 0.
BatchHeader read_header(BytesView bytes) {
  BatchHeader header;
  ByteReader in(bytes);
  header.each_field([&in]<class T>(T& field) { field = static_cast<T>(in.be<std::make_unsigned_t<T>>()); });
  return header;
}

// `batch` has its records. The length and the CRC follow from them.
void write_header(std::span<char> batch, BatchHeader header, Compression compression) {
  header.length = static_cast<std::int32_t>(batch.size() - BatchHeader::kLengthEnd);
  header.attributes = static_cast<std::int16_t>(header.attributes | static_cast<int>(compression));
  char* at = batch.data();
  header.each_field([&at](auto field) { at = put_be(at, field); });
  put_be(batch.data() + BatchHeader::kCrcAt, batch_crc({batch.data(), batch.size()}));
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

Checked<void> check_headers(ByteReader& in) {
  const auto count = static_cast<std::uint64_t>(take_zigzag(in));
  if (count > kMessageHeadersMax)
    return BatchError{Fault::invalid_record,
                      fmt::format("it has {} headers; the limit is {}", count, kMessageHeadersMax)};
  for (std::size_t i = 0, bytes = 0; i < count; ++i) {
    const auto name = take_nullable(in), value = take_nullable(in);
    if (!name || !is_utf8(*name))
      return BatchError{Fault::invalid_record, "the name of a header is not UTF-8"};
    bytes += name->size() + value.value_or("").size();
    if (bytes > kMessageHeaderBytesMax)
      return BatchError{Fault::invalid_record,
                        fmt::format("its headers have more than {} bytes", kMessageHeaderBytesMax)};
  }
  return {};
}

Checked<void> read_record(ByteReader in, const RecordBatch& batch, RecordView& out) {
  out.bytes = in.left();
  in.take(1);  // attributes, of which none is defined
  std::int64_t time_ms = 0;
  const bool overflows = __builtin_add_overflow(batch.base_timestamp_ms, take_zigzag(in), &time_ms);
  time_ms = batch.append_time_ms.value_or(time_ms);
  out.timestamp_ms = time_ms == -1 ? std::nullopt : std::optional(time_ms);
  out.offset_delta = take_zigzag(in);
  out.key = take_nullable(in);
  out.value = take_nullable(in);
  out.headers = in.rest();
  if (auto valid = check_headers(in); !valid) return valid;
  if (!in.done()) return BatchError{Fault::invalid_record, "its fields do not match its length"};
  if (overflows || time_ms < -1 || time_ms > kMessageTimestampMsMax)
    return BatchError{
        Fault::invalid_timestamp,
        fmt::format("its timestamp is {}; use milliseconds from 0 to {}", time_ms, kMessageTimestampMsMax)};
  if (out.key && out.key->size() > kMessageKeyBytesMax)
    return BatchError{Fault::invalid_record, fmt::format("its key has {} bytes; the limit is {}",
                                                         out.key->size(), kMessageKeyBytesMax)};
  return {};
}

}  // namespace

Checked<RecordBatch> read_batch(BytesView bytes) {
  const BatchHeader header = read_header(bytes);
  if (bytes.size() > BatchHeader::kMagicAt && header.magic != BatchHeader().magic)
    return BatchError{Fault::unsupported_for_message_format,
                      "only record format 2 is supported; upgrade the client"};
  if (bytes.size() < kHeaderBytes ||
      std::cmp_not_equal(header.length, bytes.size() - BatchHeader::kLengthEnd))
    return BatchError{Fault::invalid_record, "the records of a partition must be exactly one batch"};
  if (static_cast<std::uint32_t>(header.crc) != batch_crc(bytes))
    return BatchError{Fault::corrupt_message, "the CRC of the batch does not match"};
  const auto compression = static_cast<Compression>(header.attributes & BatchHeader::kCompressionMask);
  if (compression > Compression::zstd)
    return BatchError{Fault::unsupported_compression_type, "use gzip, snappy, lz4, zstd or no compression"};
  if ((header.attributes & BatchHeader::kControl) != 0)
    return BatchError{Fault::invalid_record, "clients may not write control records"};
  if (header.count < 1 || header.last_offset_delta != header.count - 1)
    return BatchError{Fault::invalid_record,
                      fmt::format("the batch has {} records, and its last offset delta is {}", header.count,
                                  header.last_offset_delta)};
  BatchProducer producer = header.producer.id < 0 ? BatchProducer() : header.producer;
  producer.transactional = (header.attributes & BatchHeader::kTransactional) != 0;
  if ((producer.id >= 0 || producer.transactional) && (producer.epoch < 0 || producer.first_sequence < 0))
    return BatchError{Fault::invalid_record, "the batch lacks its producer id, epoch or sequence number"};
  RecordBatch out{producer,           compression,
                  header.base_offset, header.base_time_ms,
                  header.count,       bytes.substr(kHeaderBytes)};
  if ((header.attributes & BatchHeader::kAppendTime) != 0) out.append_time_ms = header.max_time_ms;
  return out;
}

BytesView take_batch(ByteReader& in) {
  ByteReader head = in;
  head.take(BatchHeader::kLengthAt);
  return in.take(BatchHeader::kLengthEnd + head.be<std::uint32_t>());
}

MessageContent RecordView::content(Bytes& buffer) const {
  buffer.clear();
  ByteReader in(headers);
  for (std::int64_t left = take_zigzag(in); left > 0; --left)
    append_header(buffer, {take_nullable(in).value_or(""), take_nullable(in)});
  return {value.value_or(""), value && !is_json_payload(*value), key, timestamp_ms, {buffer}};
}

Checked<void> each_record(const RecordBatch& batch, BytesView records,
                          FunctionRef<void(const RecordView&)> each) {
  ByteReader in(records);
  RecordView record;
  for (std::int32_t i = 0; i < batch.count; ++i) {
    if (const auto read = read_record(ByteReader(take_nullable(in).value_or("")), batch, record); !read)
      return BatchError{read.error().code,
                        fmt::format("record {} of the batch: {}", i, read.error().message)};
    each(record);
  }
  if (!in.done()) return BatchError{Fault::invalid_record, "the batch has more records than its count"};
  return {};
}

Checked<void> read_records(const RecordBatch& batch, BytesView records,
                           FunctionRef<void(const MessageContent&)> each) {
  Bytes headers;
  return each_record(batch, records, [&](const RecordView& record) { each(record.content(headers)); });
}

Checked<BatchSummary> summarize(const RecordBatch& batch, BytesView records) {
  BatchSummary out;
  std::int64_t index = 0;
  const auto valid = each_record(batch, records, [&](const RecordView& record) {
    out.time_ms_min = std::min(out.time_ms_min, record.timestamp_ms.value_or(INT64_MAX));
    out.time_ms_max = std::max(out.time_ms_max, record.timestamp_ms.value_or(-1));
    out.record_bytes_max = std::max(out.record_bytes_max, record.bytes);
    out.untimed |= !record.timestamp_ms;
    out.keyless |= !record.key;
    out.consecutive &= record.offset_delta == index++;
  });
  if (!valid) return valid.error();
  return out;
}

void write_stored(std::span<char> out, const RecordBatch& batch, std::int64_t time_ms_max) {
  batch.records.copy(out.data() + kHeaderBytes, batch.records.size());
  write_header(out,
               {.attributes = batch.append_time_ms ? BatchHeader::kAppendTime : std::int16_t{0},
                .last_offset_delta = batch.count - 1,
                .base_time_ms = batch.base_timestamp_ms,
                .max_time_ms = time_ms_max,
                .producer = {},
                .count = batch.count},
               batch.compression);
}

void append_stored(Bytes& out, BytesView stored, std::int64_t base_offset, std::int32_t leader_epoch) {
  const std::size_t at = out.size();
  out += stored;
  put_be(out.data() + at, base_offset);
  put_be(out.data() + at + BatchHeader::kLengthEnd, leader_epoch);
}

Compression compression_of_stored(BytesView stored) {
  return static_cast<Compression>(read_header(stored).attributes & BatchHeader::kCompressionMask);
}

void BatchWriter::add(std::int64_t offset, std::int64_t log_time_ms, const MessageContent& content,
                      std::span<const MessageHeader> extra) {
  const std::int64_t time_ms = content.timestamp_ms.value_or(log_time_ms);
  if (append_time_ && time_ms != first_time_ms_) finish(*append_time_);
  if (count_++ == 0) {
    begin_ = out_.size();
    out_.append(kHeaderBytes, '\0');
    first_offset_ = offset;
    first_time_ms_ = max_time_ms_ = time_ms;
  }
  last_offset_ = offset;
  max_time_ms_ = std::max(max_time_ms_, time_ms);

  const auto is_kept = [extra](const MessageHeader& one) {
    return std::ranges::find(extra, one.name, &MessageHeader::name) == extra.end();
  };
  const std::int64_t kept = content.headers.empty() ? 0 : std::ranges::count_if(content.headers, is_kept);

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
    put(kept + std::ssize(extra), "");
    if (kept > 0)
      for (const MessageHeader one : content.headers)
        if (is_kept(one)) header(one);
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
  const std::size_t records_at = begin_ + kHeaderBytes;
  const auto compressed = compress(compression, BytesView(out_).substr(records_at));
  if (compressed) out_.replace(records_at, Bytes::npos, *compressed);
  write_header(
      std::span(out_).subspan(begin_),
      {.base_offset = first_offset_,
       .leader_epoch = leader_epoch_,
       .attributes = static_cast<std::int16_t>((producer_.transactional ? BatchHeader::kTransactional : 0) |
                                               (append_time_ ? BatchHeader::kAppendTime : 0)),
       .last_offset_delta = static_cast<std::int32_t>(last_offset_ - first_offset_),
       .base_time_ms = first_time_ms_,
       .max_time_ms = max_time_ms_,
       .producer = producer_,
       .count = std::exchange(count_, 0)},
      compressed ? compression : Compression::none);
}

}  // namespace queen::record_batch
