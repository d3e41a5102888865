#include "qlog/format/stored_batch.h"

namespace queen::qlog {
namespace {

constexpr std::size_t kSectionFixedBytes = 4 + 2;

Error damaged_batch(std::string_view why) {
  return {Errc::corrupt, "stored batch: " + std::string(why)};
}

}  // namespace

std::size_t stored_batch_bytes(const record_batch::RecordBatch& batch, BytesView producer_sub) {
  return kSectionFixedBytes + producer_sub.size() + record_batch::kHeaderBytes + batch.records.size();
}

void write_stored_batch(std::span<char> out, const record_batch::RecordBatch& batch, BytesView producer_sub,
                        std::size_t records_bytes, std::int64_t time_ms_max) {
  store_le(out.data(), static_cast<std::uint32_t>(record_batch::kHeaderBytes + records_bytes));
  store_le(out.data() + 4, static_cast<std::uint16_t>(producer_sub.size()));
  producer_sub.copy(out.data() + kSectionFixedBytes, producer_sub.size());
  record_batch::write_stored(out.subspan(kSectionFixedBytes + producer_sub.size()), batch, time_ms_max);
}

Result<StoredBatch> read_stored_batch(BytesView payload) {
  ByteReader in(payload);
  const StoredBatch out{in.le<std::uint32_t>(), in.sized16(), record_batch::take_batch(in)};
  if (!in.done() || out.batch.size() < record_batch::kHeaderBytes)
    return damaged_batch("it does not fill its record");
  if (out.raw_bytes < record_batch::kHeaderBytes || out.raw_bytes > kRecordBytesMax)
    return damaged_batch("its size is out of range");
  return out;
}

Result<Bytes> frames_of_batch(const Record& record, const MessageRange& wanted) {
  const auto stored = read_stored_batch(record.payload());
  if (!stored) return stored.error();
  const auto batch = record_batch::read_batch(stored->batch);
  if (!batch) return damaged_batch(batch.error().message);

  const std::size_t records_bytes = stored->raw_bytes - record_batch::kHeaderBytes;
  BytesView records = batch->records;
  Result<Bytes> expanded;
  if (batch->compression != record_batch::Compression::none) {
    expanded =
        compression::Decompressor().decompress(format_of(batch->compression), records, {records_bytes});
    if (!expanded) return damaged_batch(expanded.error().what);
    records = *expanded;
  }
  if (records.size() != records_bytes || std::cmp_not_equal(batch->count, record.count))
    return damaged_batch("it differs from its record in size or count");

  const AppendIds ids{record.hashes()};
  Bytes frames, headers, payload;
  MessageFrame frame;
  if (!stored->producer_sub.empty()) frame.producer_sub = stored->producer_sub;
  std::uint64_t next = 0, payload_bytes = 0;

  const auto valid = each_record(*batch, records, [&](const record_batch::RecordView& one) {
    const std::uint64_t index = next++;
    if (index < wanted.first || index >= wanted.end || payload_bytes > wanted.payload_bytes_max) return;

    payload.clear();
    one.content(headers).append_to(payload);
    frame.message_id = ids.id_at(index);
    const Uuid::Text text = frame.message_id.text();
    frame.transaction_id = {text.data(), text.size()};
    frame.payload = payload;
    frame.null_payload = payload.empty();
    append_frame(frames, frame);
    payload_bytes += payload.size();
  });
  if (!valid) return damaged_batch(valid.error().message);
  return frames;
}

}  // namespace queen::qlog
