// Reads the records of one data object from ranges that the caller fetches. No I/O; not thread-safe.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "lake/row_group.h"
#include "s3/digests.h"
#include "s3/object_store.h"
#include "sink_format/manifest.h"

namespace queen::sink {

// Summarises a set of records: their number, and a hash of all their fields that does not depend on their
// order.
struct RecordDigest {
  std::uint64_t count = 0, hash = 0;
  void add(const lake::Record& record);
  void add(const RecordDigest& other);
  bool operator==(const RecordDigest&) const = default;
};

// Reads the records of an untrusted data object from byte ranges that the caller downloads. It holds 1 MiB or
// one row group of a Parquet object at a time, and the whole of a JSONL object. Errors: corrupt, unavailable
// (out of memory); discard the scan then.
class FileScan {
 public:
  // Prepares to read `object`, which must outlive the scan; its key's extension gives the format. An object
  // that needs more than `memory_bytes_max` to decode counts as corrupt. Unless `parts` is all, the
  // digest has only the number of records.
  FileScan(const ManifestObject& object, std::uint64_t memory_bytes_max,
           lake::RecordParts parts = lake::RecordParts::all);

  // Returns the byte range of the object that the caller must download and pass to supply() before reading
  // can continue, if any.
  const std::optional<s3::ByteRange>& wanted() const { return wanted_; }
  // Takes the bytes of the object that wanted() asked for. The first call may give the whole object instead,
  // as a merge does to check an output file before its upload.
  Status supply(std::shared_ptr<const Bytes> bytes);
  // Returns the object's next record, which is valid until the next call. Returns null at the end, or if more
  // bytes must be supplied first (see wanted()).
  Result<const lake::Record*> next();

  // Returns whether the Parquet footer has been read, which has_field() and estimated_memory_bytes() require.
  bool opened() const { return opened_; }
  bool has_field(int field_id) const { return !groups_.empty() && groups_.front().has_field(field_id); }
  // Returns the expected peak of the memory for reading this file. Very large records exceed it.
  std::uint64_t estimated_memory_bytes() const;
  std::uint64_t memory_bytes() const;

  const RecordDigest& digest() const { return digest_; }
  // Returns the SHA-256 of the object, in hex. Call it once, after the last record.
  std::string finish_sha256();

 private:
  Status open(std::shared_ptr<const Bytes> tail);
  void hold(std::shared_ptr<const Bytes> bytes);
  Status open_next_group();
  void hash_more(std::size_t bytes);

  const ManifestObject& object_;
  const std::uint64_t memory_bytes_max_;
  const lake::RecordParts parts_;
  std::optional<s3::ByteRange> wanted_;
  bool opened_ = false;
  // The Parquet footer, kept to be hashed last. Empty if the whole object was downloaded at once.
  Bytes footer_;
  std::vector<lake::RowGroup> groups_;
  std::size_t next_group_ = 0;
  std::shared_ptr<const Bytes> buffer_;
  std::uint64_t buffer_end_ = 0;  // position in the object at which the downloaded bytes end
  std::unique_ptr<lake::RowCursor> cursor_;
  s3::Sha256Stream sha256_;
  BytesView unhashed_;  // the tail of the downloaded bytes that is not yet in the file's SHA-256
  RecordDigest digest_;
};

}  // namespace queen::sink
