// Encodes records into a lake object. The output is deterministic. See docs/formats/lake.md.
#pragma once

#include <boost/describe/enum.hpp>
#include <boost/describe/enum_to_string.hpp>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "lake/columns.h"

namespace queen::lake {

// Must be incremented whenever a change to Queen alters a writer's output. Golden files enforce this.
inline constexpr int kWriterGeneration = 4;

enum class Format : std::uint8_t { jsonl, parquet };
BOOST_DEFINE_FIXED_ENUM_CLASS(Codec, std::uint8_t, zstd, gzip, none, snappy)
std::string_view name_of(Format format);  // `jsonl`, `parquet`
std::string_view name_of(Codec codec);    // `zstd`, `gzip`, `none`, `snappy`
std::optional<Format> parse_format(std::string_view name);
std::optional<Codec> parse_codec(std::string_view name);

struct Kind {
  Format format = Format::jsonl;
  Codec codec = Codec::zstd;
};
// Returns true for JSONL with zstd, gzip or none, and for Parquet with zstd or snappy.
bool can_write(Kind kind);
std::string_view extension(Kind kind);     // `jsonl.zst`, `jsonl.gz`, `jsonl`, `parquet`
std::string_view content_type(Kind kind);  // `application/x-ndjson`, `application/vnd.apache.parquet`
// Returns `queen-s3/<product version> <format>[+<codec>]/<generation> (<processor>, <libraries>)`. Two nodes
// can be expected to encode the same bytes only if their strings are equal.
std::string writer_string(Kind kind, std::string_view product_version);

// What a consumer receives beside the content. An empty view is NULL. A reader does not check the sizes.
struct Identity {
  BytesView message_id = {}, trace_id = {};  // UUIDs of 16 bytes
  std::string_view producer = {};            // UTF-8
  BytesView incarnation = {};                // the partition's UUID
};

struct Record {  // views borrowed until push() returns
  std::string_view partition;
  std::uint64_t offset = 0;
  std::string_view transaction_id;
  std::int64_t ts = 0;       // µs
  std::string_view payload;  // as in base/message_content.h: JSON text, empty for null, or extended
  Identity identity = {};    // stored only with IdentityColumns::yes
  // The JSON of a binary value, or empty. Parquet stores it as the `payload`; JSONL ignores it.
  std::string_view decoded = {};
  std::string_view decoded_key = {};  // the same for its key; only an object with a tree stores it
};

// Returns whether `payload` has more than a JSON value and the header of a replay. Without message columns,
// that header is left out.
bool needs_message_columns(BytesView payload);

// Builds one object. Single use. Not thread-safe.
class RecordWriter {
 public:
  virtual ~RecordWriter() = default;
  // Appends a record. (partition, offset) must strictly increase, but offsets may restart at a greater `ts`,
  // as in a recreated partition. Errors: invalid (out of order, too large, in need of message columns or
  // after finish()); unavailable (the codec ran out of memory; discard the writer).
  virtual Status push(const Record& record) = 0;
  // Returns the object, which is valid even without records. Errors: invalid (already finished), unavailable.
  virtual Result<Bytes> finish() = 0;
  virtual std::uint64_t records() const = 0;
  // The size of the row groups that are complete. 0 for JSONL.
  virtual std::uint64_t encoded_bytes() const { return 0; }
  // For each typed column, in the order of each_column(), how many values so far did not fit its type and
  // were stored as NULL. A value that is absent or `null` is not counted. For a tree, one more number
  // follows: that of the rows with a value that has no column. Empty for JSONL.
  virtual std::vector<std::uint64_t> misfits() const { return {}; }
};

// Metadata for the Parquet footer. JSONL ignores it.
struct Origin {
  std::string queue, tenant;    // omitted from empty files
  std::string product_version;  // written to `created_by`
};
// With either of the first two, pages have checksums, so that a row group can be read on its own
// (row_group.h).
struct WriterOptions {
  IdentityColumns identity_columns = IdentityColumns::no;  // limits row groups to 1 MiB
  std::optional<std::uint64_t> row_group_bytes = {};       // before compression
  std::uint64_t expected_bytes = 0;  // of the object; saves the copy that growing its buffer takes
};

// Requires can_write(kind) and validate_columns(columns). JSONL ignores `columns` and `options`.
std::unique_ptr<RecordWriter> make_writer(Kind kind, Origin origin, const Columns& columns = {},
                                          MessageColumns message_columns = MessageColumns::no,
                                          const WriterOptions& options = {});

}  // namespace queen::lake
