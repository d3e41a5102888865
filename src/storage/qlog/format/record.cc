// See "File header" and "Record" in docs/formats/qlog.md.
#include "qlog/format/record.h"

#include <algorithm>

#include "base/hash.h"
#include "wire/binary.h"

namespace queen::qlog {
namespace {

constexpr std::string_view kMagicV1{"QNQLOG1\0", 8}, kMagicV2{"QNQLOG2\0", 8};
constexpr int kSealedLengthBits = 40;
constexpr std::size_t kCheckAt = 4;
constexpr std::size_t kCheckedFrom = 12;
constexpr std::size_t kStubBodyBytes = 12;
constexpr std::uint8_t kCompressedBit = 0x80, kBatchBit = 0x40, kStampedBit = 0x20;
static_assert(kRecordFixedBytes == kRecordLengthMin + sizeof(std::uint32_t));
static_assert(kStubBytes == kRecordFixedBytes + kStubBodyBytes);

// Returns whether `kind_byte` names a known kind of record, and the record's fields are valid for that kind.
bool valid_for_kind(std::uint8_t kind_byte, const Record& record) {
  switch (kind_byte & ~kCompressedBit) {
    case static_cast<std::uint8_t>(RecordKind::message):
      return record.body.size() >= record.hash_bytes();
    case static_cast<std::uint8_t>(RecordKind::message) | kBatchBit:
      return !record.compressed && record.body.size() >= record.hash_bytes() &&
             AppendIds{record.hashes()}.count() == record.count;
    case static_cast<std::uint8_t>(RecordKind::entry):
      return !record.compressed && record.count <= record.seq;
    case static_cast<std::uint8_t>(RecordKind::entry_stub):
      return !record.compressed && record.count <= record.seq && record.body.size() == kStubBodyBytes;
    case static_cast<std::uint8_t>(RecordKind::padding):
      return !record.compressed && record.count == 0 && record.pid == 0 && record.base_offset == 0 &&
             record.created_at == 0;
    default:
      return false;
  }
}

bool all_zero(BytesView bytes) {
  return std::ranges::all_of(bytes, [](char byte) { return byte == 0; });
}

std::uint64_t header_check(std::uint64_t file_id, std::uint64_t value) {
  char bytes[16];
  store_le(bytes, file_id);
  store_le(bytes + 8, value);
  return xxh3_64({bytes, sizeof bytes});
}

std::uint64_t seal_of(std::uint64_t file_id, std::uint64_t bytes) {
  return bytes == 0 ? 0 : bytes | header_check(file_id, bytes) << kSealedLengthBits;
}

FileHeader decode_header_v1(ByteReader& reader) {
  const auto file_id = reader.le<std::uint64_t>();
  const auto first_seq = reader.le<std::uint64_t>();
  return {.file_id = file_id, .first_seq = first_seq, .sealed_bytes = 0, .version = FileVersion::v1};
}

FileHeader decode_header_v2(ByteReader& reader) {
  FileHeader header{.file_id = reader.le<std::uint32_t>()};
  const auto check = reader.le<std::uint32_t>();
  const auto first_seq = reader.le<std::uint64_t>();
  const bool intact = check == static_cast<std::uint32_t>(header_check(header.file_id, first_seq));
  header.first_seq = intact ? first_seq : kUnusedFirstSeq;

  const auto seal = reader.le<std::uint64_t>();
  const std::uint64_t bytes = seal & ((1ULL << kSealedLengthBits) - 1);
  if (seal == seal_of(header.file_id, bytes)) header.sealed_bytes = bytes;
  return header;
}

}  // namespace

Bytes encode_file_header(const FileHeader& header) {
  const bool v2 = header.version == FileVersion::v2;
  Bytes bytes(v2 ? kMagicV2 : kMagicV1);
  append_le(bytes, header.file_id | (v2 ? header_check(header.file_id, header.first_seq) << 32 : 0));
  append_le(bytes, header.first_seq);
  append_le(bytes, v2 ? seal_of(header.file_id, header.sealed_bytes) : std::uint64_t{0});
  return bytes;
}

Result<FileHeader> decode_file_header(BytesView bytes) {
  if (bytes.size() < kFileHeaderBytes) return Error{Errc::corrupt, "magic: shorter than a file header"};
  ByteReader reader(bytes.substr(0, kFileHeaderBytes));
  const BytesView magic = reader.take(kMagicV1.size());
  if (magic != kMagicV1 && magic != kMagicV2) return Error{Errc::corrupt, "magic"};
  const FileHeader header = magic == kMagicV2 ? decode_header_v2(reader) : decode_header_v1(reader);
  if (header.file_id == 0) return Error{Errc::corrupt, "file id"};
  if (magic == kMagicV1 && reader.le<std::uint64_t>() != 0) return Error{Errc::corrupt, "reserved"};
  return header;
}

void append_record(Bytes& to, const Record& record, BytesView body_front, BytesView body_back) {
  const std::size_t at = to.size();
  const std::size_t length = kRecordLengthMin + body_front.size() + body_back.size() + record.stamp.bytes();

  char fixed[kRecordFixedBytes] = {};
  store_le(fixed, static_cast<std::uint32_t>(length));
  store_le(fixed + 12, record.seq);
  store_le(fixed + 20, record.pid);
  store_le(fixed + 28, record.base_offset);
  store_le(fixed + 36, record.count);
  store_le(fixed + 40, record.created_at);
  fixed[48] =
      static_cast<char>(static_cast<std::uint8_t>(record.kind) | (record.compressed ? kCompressedBit : 0) |
                        (record.batch ? kBatchBit : 0) | (record.stamp.marker != 0 ? kStampedBit : 0));

  to.append(fixed, sizeof fixed);
  to.append(body_front);
  to.append(body_back);
  if (record.stamp.marker != 0) {
    append_le(to, record.stamp.previous_term);
    append_le(to, record.stamp.marker);
  }

  store_le(to.data() + at + kCheckAt, xxh3_64(BytesView(to).substr(at + kCheckedFrom)));
}

void append_padding(Bytes& to, std::uint64_t seq, std::size_t bytes) {
  append_record(to, {.kind = RecordKind::padding, .seq = seq, .body = {}},
                Bytes(bytes - kRecordFixedBytes, '\0'));
}

Bytes encode_stub_body(BytesView entry) {
  return wire::to_binary(StubBody{xxh3_64(entry), static_cast<std::uint32_t>(entry.size())});
}

std::optional<StubBody> decode_stub_body(BytesView body) {
  StubBody stub;
  if (!wire::read_binary(body, stub)) return std::nullopt;
  return stub;
}

ScanResult scan_record(BytesView bytes) {
  constexpr ScanResult kTorn{.outcome = Scan::torn, .record = {}, .bytes = 0};
  if (bytes.size() < sizeof(std::uint32_t))
    return all_zero(bytes) ? ScanResult{.outcome = Scan::end, .record = {}, .bytes = 0} : kTorn;

  const auto length = load_le<std::uint32_t>(bytes.data());
  if (length == 0) return {.outcome = Scan::end, .record = {}, .bytes = 0};
  if (length < kRecordLengthMin || length > kRecordBytesMax) return kTorn;
  const std::size_t total = sizeof length + length;
  if (bytes.size() < total) return kTorn;
  if (load_le<std::uint64_t>(bytes.data() + kCheckAt) !=
      xxh3_64(bytes.substr(kCheckedFrom, total - kCheckedFrom)))
    return kTorn;

  const std::size_t stamp_at = total - stamp_bytes(bytes);
  if (stamp_at < kRecordFixedBytes) return kTorn;
  Record record = peek_record(bytes.substr(0, stamp_at));
  if (stamp_at < total) {
    ByteReader stamp(bytes.substr(stamp_at));
    record.stamp = {stamp.le<std::uint64_t>(), stamp.le<std::uint64_t>()};
    if (record.stamp.marker == 0) return kTorn;
  }

  const auto kind_byte = static_cast<std::uint8_t>(bytes[kRecordFixedBytes - 1] & ~kStampedBit);
  return valid_for_kind(kind_byte, record) ? ScanResult{Scan::record, record, total} : kTorn;
}

std::size_t stamp_bytes(BytesView bytes) {
  return (bytes[kRecordFixedBytes - 1] & kStampedBit) != 0 ? sizeof(Stamp) : 0;
}

Record peek_record(BytesView bytes) {
  ByteReader reader(bytes.substr(kCheckedFrom));
  Record record;
  record.seq = reader.le<std::uint64_t>();
  record.pid = reader.le<std::uint64_t>();
  record.base_offset = reader.le<std::uint64_t>();
  record.count = reader.le<std::uint32_t>();
  record.created_at = reader.le<std::int64_t>();

  const auto kind_byte = static_cast<std::uint8_t>(reader.le<std::uint8_t>() & ~kStampedBit);
  record.compressed = (kind_byte & kCompressedBit) != 0;
  record.batch = (kind_byte & kBatchBit) != 0;
  record.kind = static_cast<RecordKind>(kind_byte & ~(kCompressedBit | kBatchBit));
  record.body = reader.rest();
  return record;
}

}  // namespace queen::qlog
