// Encodes and decodes the records of a queue log file, as specified in docs/formats/qlog.md. Does no I/O.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "base/append_ids.h"
#include "base/bytes.h"
#include "base/hash.h"
#include "base/ids.h"
#include "base/result.h"
#include "wire/fields.h"

struct ZSTD_CCtx_s;

namespace queen::qlog {

inline constexpr std::size_t kFileHeaderBytes = 32;
inline constexpr std::size_t kRecordFixedBytes = 49;  // length word included
inline constexpr std::size_t kRecordLengthMin = 45;   // value of the length word
inline constexpr std::size_t kStubBytes = 61;         // a whole stub record
inline constexpr std::uint64_t kRecordBytesMax = 256ULL << 20;
inline constexpr std::uint64_t kUnusedFirstSeq = 0xFFFF'FFFF'FFFF'FFFFULL;  // a pre-created file
inline constexpr std::size_t kCompressFromBytes = 512;  // smaller payload sections are not compressed

enum class RecordKind : std::uint8_t { message = 0, entry = 2, entry_stub = 3, padding = 4 };

// New files have version 2. A directory of release 0.1 may have files of version 1, whose header lacks the
// check and the seal. Such a file keeps its version, because a crash could tear a conversion.
enum class FileVersion : std::uint8_t { v1 = 1, v2 = 2 };

// The first 32 bytes of a record file. All integers in the file are little-endian.
//
//   0             8         12      16          24                              32
//   | "QNQLOG2\0" | file_id | check | first_seq | seal: 40-bit length, 24-bit check |
//
// The first check covers `file_id` and `first_seq`. The seal is 0 until the file is sealed.
struct FileHeader {
  std::uint64_t file_id = 0;
  std::uint64_t first_seq = 0;     // no record in the file has a lower seq
  std::uint64_t sealed_bytes = 0;  // the file had this length when it was sealed; 0 = unknown
  FileVersion version = FileVersion::v2;
};
Bytes encode_file_header(const FileHeader& header);
// A header is overwritten in place, so a crash can tear two fields of version 2. A `first_seq` that fails its
// check is returned as kUnusedFirstSeq, and a `sealed_bytes` that fails its check as 0. Errors: corrupt,
// naming the field (`magic`, `file id`, `reserved`).
Result<FileHeader> decode_file_header(BytesView bytes);

// In a cluster, every record ends with a stamp. It lets a repair use a record that it finds behind damaged
// bytes, without the records around it.
struct Stamp {
  // The Raft term of the entry before the record's. For a message record this is also the term of its own
  // entry, because the first entry of a term has no messages.
  std::uint64_t previous_term = 0;
  // A secret of the cluster, so that no client can make a payload look like a record. 0 = there is no stamp.
  std::uint64_t marker = 0;
  std::size_t bytes() const { return marker == 0 ? 0 : 2 * sizeof marker; }
};
// Returns a marker whose last byte is not zero, because copies of files are kept without trailing zeros.
inline std::uint64_t marker_from(std::uint64_t secret) {
  return secret | 1ULL << 63;
}

// A decoded record; `body` borrows from the input. An entry has one "part" in every log it touches: either
// the full entry record or a stub that holds its checksum. On disk:
//
//   0        4       12    20    28            36      40           48     49
//   | length | check | seq | pid | base_offset | count | created_at | kind | body ... | stamp, optional |
//
// `length` counts the bytes after itself, and `check` is the xxh3 of everything after `check`. The high bits
// of `kind` say whether the record is compressed, is a stored batch, and has a stamp.
struct Record {
  RecordKind kind = RecordKind::message;
  bool compressed = false;        // message records: payload section is one zstd frame
  std::uint64_t seq = 0;          // index of the entry it belongs to
  std::uint64_t pid = 0;          // message: partition; entry parts: how many parts the entry has
  std::uint64_t base_offset = 0;  // message: first offset; entry parts: term
  std::uint32_t count = 0;        // message: number of messages; entry parts: see synced_seq()
  std::int64_t created_at = 0;    // message: timestamp in µs; entry parts: now_us
  BytesView body;                 // message: hashes then payload section; entry: its bytes; stub: 12 bytes
  bool batch = false;             // message records: the payload section is a stored batch
  Stamp stamp = {};

  std::size_t hash_bytes() const { return batch ? AppendIds::kBatchBytes : sizeof(Hash128) * count; }
  BytesView hashes() const { return body.substr(0, hash_bytes()); }  // see AppendIds
  BytesView payload() const { return body.substr(hash_bytes()); }
  std::uint64_t copies() const { return pid == 0 ? 1 : pid; }
  std::uint64_t term() const { return base_offset; }
  bool is_part() const { return kind == RecordKind::entry || kind == RecordKind::entry_stub; }
  // Returns an entry that was durable in all of its logs before this record was written, or 0 if unknown.
  std::uint64_t synced_seq() const { return is_part() && count > 0 ? seq - count : 0; }
};

// Appends the encoded record to `to`. The body is `body_front` followed by `body_back`, not `record.body`.
void append_record(Bytes& to, const Record& record, BytesView body_front, BytesView body_back = {});
// Appends a record of exactly `bytes` bytes, at least kRecordFixedBytes, that has no contents.
void append_padding(Bytes& to, std::uint64_t seq, std::size_t bytes);
// The checksum and length of the encoded entry that a stub refers to.
struct StubBody {
  std::uint64_t xxh3 = 0;
  std::uint32_t length = 0;
};
BOOST_DESCRIBE_STRUCT(StubBody, (), (xxh3, length))
Bytes encode_stub_body(BytesView entry);
std::optional<StubBody> decode_stub_body(BytesView body);

// The outcome of scan_record().
enum class Scan : std::uint8_t {
  record,  // a complete, valid record
  end,     // a zero length word or empty input
  torn,    // anything else: too short, bad length, checksum, kind
};
struct ScanResult {
  Scan outcome = Scan::end;
  Record record;
  std::size_t bytes = 0;  // total size of the record
};
// Decodes the record at the start of `bytes`. Safe on untrusted input; never allocates.
ScanResult scan_record(BytesView bytes);
// Decodes the fields of the record that `bytes` begins with, and takes the rest as its body. Verifies
// nothing. `bytes` has at least kRecordFixedBytes.
Record peek_record(BytesView bytes);
// Returns the size of the stamp, or 0, of the record that `bytes` begins with.
std::size_t stamp_bytes(BytesView bytes);

// One message of a record's payload section. The fields in brackets are present if a flag says so.
//
//   | u32 length | u8 flags | message id | u16 + transaction id | [trace id] | [u16 + subject] | payload |
struct MessageFrame {
  bool encrypted = false;
  bool payload_zstd = false;  // payload individually compressed
  bool null_payload = false;  // the JSON value null: no bytes stored
  Uuid message_id;
  BytesView transaction_id;  // borrowed
  std::optional<Uuid> trace_id;
  std::optional<BytesView> producer_sub;
  BytesView payload;  // borrowed
};
void append_frame(Bytes& to, const MessageFrame& frame);
std::size_t encoded_bytes(const MessageFrame& frame);
// Writes the frame at the start of `to`, which must have room for it. Returns encoded_bytes().
std::size_t write_frame(std::span<char> to, const MessageFrame& frame);
// Decodes the next frame into a new `frame`. Returns false if it is damaged or missing.
bool read_frame(ByteReader& frames, MessageFrame& frame);
// Errors: corrupt unless `payload` consists of exactly `count` valid frames.
Result<std::vector<MessageFrame>> decode_frames(BytesView payload, std::uint32_t count);

// Some messages of a record, by their index in it.
struct MessageRange {
  std::uint64_t first = 0, end = UINT64_MAX;  // `end` is exclusive
  // Decoding may stop after the message with which the total size of the payloads exceeds this.
  std::uint64_t payload_bytes_max = UINT64_MAX;
};
struct DecodedMessages {
  std::vector<MessageFrame> frames;
  std::shared_ptr<const Bytes> buffer;  // what the frames borrow from; null if they borrow from the record
};
// Decodes a message record, whatever the form of its payload section. Errors: corrupt, also for damage
// outside `wanted`.
Result<DecodedMessages> decode_messages(const Record& record, const MessageRange& wanted = {});

// Reuses its zstd context between calls. Not thread-safe.
class PayloadCompressor {
 public:
  PayloadCompressor();
  ~PayloadCompressor();
  PayloadCompressor(const PayloadCompressor&) = delete;
  PayloadCompressor& operator=(const PayloadCompressor&) = delete;
  // Compresses `raw` into one zstd frame that records its content size. Returns nullopt if `raw` is smaller
  // than kCompressFromBytes, `level` is 0, or less than 10% would be saved.
  std::optional<Bytes> compress(BytesView raw, int level);
  // Like compress(), but writes to `out`, which must have room for `raw`. Returns the size of the frame.
  std::optional<std::size_t> compress_into(std::span<char> out, BytesView raw, int level);
  static bool attempts(BytesView raw, int level) { return level != 0 && raw.size() >= kCompressFromBytes; }

 private:
  ZSTD_CCtx_s* context_;
};

// Returns the uncompressed size of the payload section without decompressing it. Errors: corrupt.
Result<std::uint64_t> raw_payload_bytes(const Record& record);

// Reverses PayloadCompressor. Errors: corrupt (invalid frame; content size missing or too large).
Result<Bytes> decompress_payload(BytesView stored);
// Decompression in two steps, for a caller that has its own buffer. `raw` must have exactly
// decompressed_size() bytes.
Result<std::uint64_t> decompressed_size(BytesView stored);
Status decompress_payload(BytesView stored, std::span<char> raw);

}  // namespace queen::qlog
