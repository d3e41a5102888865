// The table metadata file, format version 2 (https://iceberg.apache.org/spec/, "Table Metadata"), as far as
// Queen uses it. See docs/formats/iceberg.md.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "iceberg/schema.h"

namespace queen::iceberg {

// Every commit writes all snapshots again, at about 600 bytes each before compression.
inline constexpr std::size_t kSnapshotsMax = 10'000;
// No metadata file, manifest list or manifest is larger.
inline constexpr std::uint64_t kFileBytesMax = 32ULL << 20;

// Amounts of data files.
struct Totals {
  std::uint64_t files = 0, records = 0, bytes = 0;
  bool operator==(const Totals&) const = default;
};

struct Snapshot {
  std::uint64_t id = 0;           // also its sequence number, and the number of its newest window
  std::uint64_t parent_id = 0;    // 0 if it is the first
  std::int64_t timestamp_ms = 0;  // every record is older
  std::string manifest_list;      // location
  std::size_t schema_id = 0;
  Totals added, total;
  std::uint64_t lost_records = 0;    // reported as lost by the windows that it added
  std::string operation = "append";  // or `replace`, `delete`, `overwrite`
  Totals removed = {};
  std::string inventory = {};  // the key of the sink's inventory as of this snapshot; empty if there is none
  bool operator==(const Snapshot&) const = default;
};

struct TableMetadata {
  std::string uuid;
  std::string location;
  Fields fields;                                   // of the current schema
  Partitioning partitioning = Partitioning::none;  // the default spec
  std::set<Partitioning> specs;                    // all that were ever used, including the default
  std::vector<Snapshot> snapshots;                 // oldest first; the last is current. Never empty in a file
  std::uint64_t windows_omitted = 0;               // committed windows that could not be adopted
  bool message_columns = false;                    // in the current schema

  std::map<std::size_t, Fields> earlier_fields = {};  // the other revisions that snapshots have

  // Takes the place of `fields` in a table with one snapshot. parse_table_metadata() cannot read such a
  // table.
  std::optional<PlainSchema> plain_schema = {};

  // The longest list of typed columns in the revision of a schema; null if that revision is unknown.
  const Fields* fields_for(std::size_t schema) const;
  std::size_t schema_id() const {
    return plain_schema ? plain_schema->id : schema_id_of(fields, message_columns);
  }
  std::string schema_json(std::size_t schema) const {
    return plain_schema ? encode_schema(*plain_schema) : encode_schema(*fields_for(schema), schema);
  }
  // The size of the schemas that the snapshots refer to, as every commit writes them.
  std::size_t schema_bytes() const;
  bool operator==(const TableMetadata&) const = default;
};

// Requires a snapshot.
std::string encode(const TableMetadata& metadata);

// Compresses the metadata of one table, commit after commit, in time that hardly depends on its snapshots.
//
// A *run* is the snapshots whose ids are equal but for the lowest bits. Snapshots only go at the front and
// change at the back, so the text of any other run stays as it is, and is compressed once. The result depends
// on the metadata alone.
class MetadataCompressor {
 public:
  // Returns the gzip of encode().
  Bytes compress(const TableMetadata& metadata);

 private:
  struct Run;
  std::map<std::uint64_t, std::shared_ptr<const Run>> runs_;  // by the id of the first snapshot
};

// Parses untrusted JSON that encode() wrote, or its gzip, of up to `bytes_max` once decompressed. Errors:
// corrupt, naming the field.
Result<TableMetadata> parse_table_metadata(BytesView content, std::uint64_t bytes_max = kFileBytesMax);

}  // namespace queen::iceberg
