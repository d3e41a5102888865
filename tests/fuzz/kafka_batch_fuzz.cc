// Record batches and their compression. What is accepted must survive the log's payload format and a fetch,
// and must decode to the same messages if it is stored as it is. The input is also read as a stored batch.
#include <crc32c/crc32c.h>

#include "base/invariant.h"
#include "qlog/format/stored_batch.h"

namespace queen::record_batch {
namespace {

void check_round_trip(const MessageContent& content) {
  const Bytes payload = content.encode();
  Bytes fetched;
  BatchWriter writer(fetched);
  writer.add(0, -1, MessageContent::of(payload));
  writer.finish();
  const RecordBatch batch = read_batch(fetched).value();
  const auto read = read_records(batch, batch.records, [&](const MessageContent& again) {
    INVARIANT(again == content, "a record has changed");
  });
  INVARIANT(read.has_value(), "{}", read.error().message);
}

// Sets the length, the format and the CRC, which a fuzzer would rarely get right.
void repair_header(Bytes& bytes) {
  constexpr std::size_t kLengthAt = 8, kCrcEnd = 21;
  if (bytes.size() < kCrcEnd) return;
  Bytes fields;
  append_be(fields, static_cast<std::uint32_t>(bytes.size() - kLengthAt - 4));
  fields += Bytes(4, '\0') + '\2';
  append_be(fields, crc32c::Crc32c(bytes.substr(kCrcEnd)));
  bytes.replace(kLengthAt, fields.size(), fields);
}

Result<qlog::DecodedMessages> decode_stored(BytesView section, std::int32_t count) {
  const auto ids = AppendIds::of_batch({}, static_cast<std::uint32_t>(count));
  const Bytes body = Bytes(ids.data(), ids.size()).append(section);
  return qlog::decode_messages({.count = static_cast<std::uint32_t>(count), .body = body, .batch = true});
}

void check_stored(const RecordBatch& batch, BytesView records, const BatchSummary& summary) {
  Bytes section(qlog::stored_batch_bytes(batch, "subject"), '\0');
  qlog::write_stored_batch(section, batch, "subject", records.size(), summary.time_ms_max);
  const auto decoded = decode_stored(section, batch.count);
  INVARIANT(decoded.has_value(), "{}", decoded.error().what);
  std::size_t index = 0;
  std::ignore = read_records(batch, records, [&](const MessageContent& content) {
    check_round_trip(content);
    INVARIANT(decoded->frames.at(index++).payload == content.encode(), "a stored record has changed");
  });
}

void check_batch(BytesView bytes) {
  constexpr std::size_t kBytesMax = 1 << 20;
  const auto batch = read_batch(bytes);
  if (!batch) return;
  // The size that a damaged section states must not be trusted either.
  Bytes forged;
  append_le(forged, static_cast<std::uint32_t>(static_cast<std::uint64_t>(batch->base_offset) % kBytesMax));
  append_sized16(forged, "");
  std::ignore = decode_stored(forged.append(bytes), batch->count);

  std::size_t reserved = 0;
  compression::Decompressor decompressor;
  Result<Bytes> records = Bytes(batch->records);
  if (batch->compression != Compression::none)
    records = decompressor.decompress(format_of(batch->compression), batch->records, {kBytesMax},
                                      [&](std::size_t more) {
                                        reserved += more;
                                        return Status();
                                      });
  INVARIANT(reserved <= kBytesMax + 1, "decompression has taken {} bytes", reserved);
  if (!records) return;
  std::ignore = is_portable(batch->compression, batch->records);
  const auto summary = summarize(*batch, *records);
  if (summary && decompressor.was_plain()) check_stored(*batch, *records, *summary);
}

}  // namespace
}  // namespace queen::record_batch

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  queen::Bytes bytes(reinterpret_cast<const char*>(data), size);
  std::ignore = queen::record_batch::decode_stored(bytes, 1);
  queen::record_batch::check_batch(bytes);
  queen::record_batch::repair_header(bytes);
  queen::record_batch::check_batch(bytes);
  return 0;
}
