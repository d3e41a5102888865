// Fuzzes the log decoders: records, message frames, compressed payloads, file headers and index files. None
// may crash, read out of bounds or exceed its allocation limit.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "qlog/format/index_file.h"
#include "qlog/format/record.h"
#include "qlog/format/sections.h"

namespace {

using queen::BytesView;

// A frame may declare up to 256 MiB of content. Larger inputs skip decompression, only for speed.
constexpr std::size_t kDecompressFromBytesMax = 64 << 10;

void scan_all(BytesView bytes) {
  while (!bytes.empty()) {
    const auto found = queen::qlog::scan_record(bytes);
    if (found.outcome != queen::qlog::Scan::record) return;
    INVARIANT(found.bytes > 0 && found.bytes <= bytes.size(), "a record of {} bytes in {}", found.bytes,
              bytes.size());
    if (found.record.kind == queen::qlog::RecordKind::message) (void)decode_messages(found.record);
    if (found.record.kind == queen::qlog::RecordKind::entry_stub)
      (void)queen::qlog::decode_stub_body(found.record.body);
    bytes.remove_prefix(found.bytes);
  }
}

// The checksum rejects most mutations, so also try the input as the body of a valid record.
void scan_as_body(BytesView bytes) {
  if (bytes.size() < 2) return;
  const auto kind = static_cast<std::uint8_t>(bytes.front());
  queen::qlog::Record record;
  record.kind = static_cast<queen::qlog::RecordKind>(kind & 0x3F);
  record.batch = (kind & 0x40) != 0;
  record.compressed = (kind & 0x80) != 0;
  record.count = static_cast<std::uint8_t>(bytes[1]);
  queen::Bytes whole;
  append_record(whole, record, bytes.substr(2));
  scan_all(whole);
}

// The same for the checksum of a section table.
void scan_as_section_table(BytesView bytes) {
  queen::Bytes payload = "QSEC" + queen::Bytes(bytes);
  const auto head = queen::qlog::section_head(payload);
  if (!head || head->table_bytes > payload.size()) return;
  const std::size_t checked = head->table_bytes - sizeof(std::uint64_t);
  queen::store_le(payload.data() + checked, queen::xxh3_64(BytesView(payload).substr(0, checked)));

  const queen::Bytes body = queen::Bytes(2 * sizeof(queen::Hash128), 'h') + payload;
  (void)queen::qlog::decode_messages({.compressed = true, .count = 2, .body = body}, {.first = 1});
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const BytesView bytes(reinterpret_cast<const char*>(data), size);
  scan_all(bytes);
  scan_as_body(bytes);
  scan_as_section_table(bytes);
  (void)queen::qlog::decode_file_header(bytes);
  (void)queen::qlog::decode_frames(bytes, 3);
  (void)queen::qlog::decode_frames(bytes, 0xFFFF'FFFF);
  (void)queen::qlog::detail::decode_index_file(bytes);
  if (size <= kDecompressFromBytesMax) (void)queen::qlog::decompress_payload(bytes);
  return 0;
}
