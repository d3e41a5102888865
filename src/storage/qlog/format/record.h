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
inline constexpr std::size_t kRecordFixedBytes = 49;  // size of a record's header, including its length field
inline constexpr std::size_t kRecordLengthMin = 45;   // smallest valid value of a record's length field
// Size of a stub, a record that holds only an entry's checksum and length.
inline constexpr std::size_t kStubBytes = 61;
inline constexpr std::uint64_t kRecordBytesMax = 256ULL << 20;
// The `first_seq` in the header of a log file that was created in advance and is not in use yet.
inline constexpr std::uint64_t kUnusedFirstSeq = 0xFFFF'FFFF'FFFF'FFFFULL;
inline constexpr std::size_t kCompressFromBytes = 512;  // smaller payload sections are not compressed

enum class RecordKind : std::uint8_t { message = 0, entry = 2, entry_stub = 3, padding = 4 };

// The format version of a log file. New files have version 2. Release 0.1 wrote version 1, whose header has
// neither a checksum nor the file's final length. Such a file keeps its version, because a crash could tear a
// conversion.
enum class FileVersion : std::uint8_t { v1 = 1, v2 = 2 };

// The first 32 bytes of a record file. All integers in the file are little-endian.
//
//   0             8         12      16          24                              32
//   | "QNQLOG2\0" | file_id | check | first_seq | seal: 40-bit length, 24-bit check |
//
// The first check covers `file_id` and `first_seq`. The seal is 0 until the file is sealed.
struct FileHeader {
  std::uint64_t file_id = 0;
  std::uint64_t first_seq = 0;     // no record in the file has a lower entry index
  std::uint64_t sealed_bytes = 0;  // the file had this length when it was sealed; 0 = unknown
  FileVersion version = FileVersion::v2;
};
Bytes encode_file_header(const FileHeader& header);
// Decodes the header of a log file. A header is overwritten in place, so a crash can tear two fields of
// version 2: a `first_seq` that fails its checksum is returned as kUnusedFirstSeq, and a `sealed_bytes` that
// fails its checksum as 0. Errors: corrupt, naming the field (`magic`, `file id`, `reserved`).
Result<FileHeader> decode_file_header(BytesView bytes);

// A trailer that every log record has in a cluster. It lets a repair recognise and use a record that follows
// damaged bytes, without the records around it.
struct Stamp {
  // The Raft term of the entry that precedes the record's entry. For a message record this is also the term
  // of its own entry, because the first entry of a term has no messages.
  std::uint64_t previous_term = 0;
  // A secret value of the cluster that ends each record, so that no client can make a payload look like a
  // record. 0 = the record has no such trailer.
  std::uint64_t marker = 0;
  std::size_t bytes() const { return marker == 0 ? 0 : 2 * sizeof marker; }
};
// Derives from `secret` the value that ends every record. Its last byte is never zero, because recovery omits
// trailing zeros when it saves a copy of truncated bytes.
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
  bool compressed = false;  // message records: the payload is one zstd frame, or sections (sections.h)
  std::uint64_t seq = 0;    // index of the entry that the record belongs to
  // Message record: the partition id. Entry record or stub: the number of logs that the entry is written to.
  std::uint64_t pid = 0;
  std::uint64_t base_offset = 0;  // message record: its first offset; entry record or stub: the Raft term
  // In a record of messages, their number. In a record of a log entry or its stub, the entry's index minus
  // that of the last entry synced when the record was written, or 0 if unknown.
  std::uint32_t count = 0;
  std::int64_t created_at = 0;  // µs; the timestamp of the messages, or the time of the entry
  // Depends on the kind of record: transaction id hashes followed by messages; an encoded log entry; or, in a
  // stub for an entry that is stored in another log, the entry's checksum and length.
  BytesView body;
  bool batch = false;  // message records: the messages are stored as one Kafka record batch
  Stamp stamp = {};

  std::size_t hash_bytes() const { return batch ? AppendIds::kBatchBytes : sizeof(Hash128) * count; }
  BytesView hashes() const { return body.substr(0, hash_bytes()); }
  BytesView payload() const { return body.substr(hash_bytes()); }
  std::uint64_t copies() const { return pid == 0 ? 1 : pid; }
  std::uint64_t term() const { return base_offset; }
  bool is_part() const { return kind == RecordKind::entry || kind == RecordKind::entry_stub; }
  // Returns the index of an entry that was durable in all of its logs before this record was written, or 0 if
  // unknown.
  std::uint64_t synced_seq() const { return is_part() && count > 0 ? seq - count : 0; }
};

// Appends the encoded record to `to`. The body is `body_front` followed by `body_back`, not `record.body`.
void append_record(Bytes& to, const Record& record, BytesView body_front, BytesView body_back = {});
// Appends a record of exactly `bytes` bytes, at least kRecordFixedBytes, that has no contents.
void append_padding(Bytes& to, std::uint64_t seq, std::size_t bytes);
// The body of a stub, the record that stands for an entry whose full record is in another log: the checksum
// and length of the encoded entry.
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
  end,     // no more records: a length field of zero, or empty input
  torn,    // not a valid record: too short, or with a bad length, checksum or kind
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
// Returns the size of the optional trailer (Stamp) of the record that `bytes` begins with, or 0 if it has
// none.
std::size_t stamp_bytes(BytesView bytes);

// One message of a record's payload section. The fields in brackets are present if a flag says so.
//
//   | u32 length | u8 flags | message id | u16 + transaction id | [trace id] | [u16 + subject] | payload |
struct MessageFrame {
  bool encrypted = false;
  bool payload_zstd = false;  // this message's payload is compressed with zstd by itself
  bool null_payload = false;  // the payload is the JSON value null, and no bytes are stored for it
  Uuid message_id;
  BytesView transaction_id;  // a view of bytes that the frame does not own
  std::optional<Uuid> trace_id;
  std::optional<BytesView> producer_sub;
  BytesView payload;  // a view of bytes that the frame does not own
};
void append_frame(Bytes& to, const MessageFrame& frame);
std::size_t encoded_bytes(const MessageFrame& frame);
// Writes the frame at the start of `to`, which must have room for it. Returns encoded_bytes().
std::size_t write_frame(std::span<char> to, const MessageFrame& frame);
// Decodes the next message of `frames` into `frame`, which must be newly constructed. Returns false if the
// message is damaged or missing.
bool read_frame(ByteReader& frames, MessageFrame& frame);
// Decodes the messages of a record. Errors: corrupt unless `payload` consists of exactly `count` valid
// frames.
Result<std::vector<MessageFrame>> decode_frames(BytesView payload, std::uint32_t count);

// Selects the messages of a record to decode, by their position within the record.
struct MessageRange {
  std::uint64_t first = 0, end = UINT64_MAX;  // `end` is exclusive
  // Decoding may stop once the payloads decoded so far exceed this many bytes in total.
  std::uint64_t payload_bytes_max = UINT64_MAX;
};
// Like decode_frames() above, but appends only the messages `wanted` to `frames`.
Status decode_frames(BytesView payload, std::uint32_t count, const MessageRange& wanted,
                     std::vector<MessageFrame>& frames);
struct DecodedMessages {
  std::vector<MessageFrame> frames;
  std::shared_ptr<const Bytes> buffer;  // owns the bytes of `frames`; null if they point into the record
};
// Decodes the messages of a record, whether they are stored plain, compressed or as a Kafka batch. Errors:
// corrupt, also for damage outside `wanted`, except in other sections.
Result<DecodedMessages> decode_messages(const Record& record, const MessageRange& wanted = {});
// The same, but it reuses the memory of `out.frames`, for a caller that decodes many small records.
Status decode_messages(const Record& record, const MessageRange& wanted, DecodedMessages& out);

// Compresses payloads with zstd, reusing one context between calls. Not thread-safe.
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
  static std::size_t stored_bytes_max(std::size_t raw) { return raw / 10 * 9 + raw % 10 * 9 / 10; }

 private:
  ZSTD_CCtx_s* context_;
};

// Returns the uncompressed size of the payload section without decompressing it. Errors: corrupt.
Result<std::uint64_t> raw_payload_bytes(const Record& record);

// Decompresses a zstd frame made by PayloadCompressor. Errors: corrupt (invalid frame; content size missing
// or too large).
Result<Bytes> decompress_payload(BytesView stored);
// Returns the size of `stored`, a frame or sections, after decompression, so that a caller can pass its own
// buffer, of exactly that size, to the decompress_payload() below.
Result<std::uint64_t> decompressed_size(BytesView stored);
Status decompress_payload(BytesView stored, std::span<char> raw);

}  // namespace queen::qlog
