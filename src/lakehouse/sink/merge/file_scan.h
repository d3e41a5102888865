// Reads the records of one data object from ranges that the caller fetches. No I/O; not thread-safe.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "lake/row_group.h"
#include "s3/digests.h"
#include "s3/object_store.h"
#include "sink/format/manifest.h"

namespace queen::sink {

// Summarises a set of records: their number, and a hash of all their fields that does not depend on their
// order.
struct RecordDigest {
  std::uint64_t count = 0, hash = 0;
  void add(const lake::Record& record);
  void add(const RecordDigest& other);
  bool operator==(const RecordDigest&) const = default;
};

// Holds 1 MiB or one row group of a Parquet object at a time, and the whole of a JSONL object. The object is
// untrusted. Errors: corrupt, unavailable (out of memory); discard the scan then.
class FileScan {
 public:
  // Uses the key's extension and the size of `object`, which must outlive the scan. An object that needs more
  // than `memory_bytes_max` to decode is corrupt.
  FileScan(const ManifestObject& object, std::uint64_t memory_bytes_max);

  // The range that supply() must be given before the scan can continue.
  const std::optional<s3::ByteRange>& wanted() const { return wanted_; }
  // Gives the scan the bytes of wanted(). The first call may give the whole object instead, as a rewrite does
  // to check an output before its upload.
  Status supply(std::shared_ptr<const Bytes> bytes);
  // Returns the next record, which is valid until the next call. Returns null at the end, or if wanted() is
  // set.
  Result<const lake::Record*> next();

  // Whether the footer has been read, which has_field() and estimated_memory_bytes() require.
  bool opened() const { return opened_; }
  bool has_field(int field_id) const { return !groups_.empty() && groups_.front().has_field(field_id); }
  // The most that memory_bytes() is expected to be. Very large records exceed it.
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
  std::optional<s3::ByteRange> wanted_;
  bool opened_ = false;
  Bytes footer_;  // kept for the hash, unless `buffer_` is the whole object
  std::vector<lake::RowGroup> groups_;
  std::size_t next_group_ = 0;
  std::shared_ptr<const Bytes> buffer_;
  std::uint64_t buffer_end_ = 0;  // in the object
  std::unique_ptr<lake::RowCursor> cursor_;
  s3::Sha256Stream sha256_;
  BytesView unhashed_;  // the end of `buffer_`
  RecordDigest digest_;
};

}  // namespace queen::sink
