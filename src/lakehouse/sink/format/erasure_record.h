// The object that records an erasure in the bucket (docs/formats/bucket.md, "Erasures"). No I/O.
#pragma once

#include "base/result.h"
#include "sink/format/layout.h"
#include "wire/fields.h"

namespace queen::sink {

inline constexpr std::uint64_t kErasureRecordBytesMax = 16 << 10;

struct ErasureRecord {
  static constexpr bool kAllRequired = true;
  std::string queue, partition;
  std::int64_t before = 0;     // µs; the partition's older records are erased
  std::string signature = {};  // see erasure_signature()
};
BOOST_DESCRIBE_STRUCT(ErasureRecord, (), (queue, partition, before, signature))

// The KV row machine::kErasureSyncKey. A backup has it together with the erasures up to `known_before`.
struct ErasureSyncDocument {
  static constexpr bool kAllRequired = true;
  std::string secret;
  std::string bucket, folder;  // where the records were last read
  // In µs, and 0 until the bucket has been read once. Records before `signed_from` are older than the secret.
  std::int64_t signed_from = 0, known_before = 0;
};
BOOST_DESCRIBE_STRUCT(ErasureSyncDocument, (), (secret, bucket, folder, signed_from, known_before))

// The folder of a tenant's records, with a final slash. Keys sort by `before`.
std::string erasures_folder(std::string_view prefix, std::string_view tenant);
// A name in that folder that precedes those of the records from `before` on, and follows the others.
std::string erasures_from(std::int64_t before);
std::string erasure_name(const ErasureRecord& record);
// The key of a marker which says that a repetition of the erasure, after a restore, may have left messages
// that were made from erased data. Their rows stay in the table, so a broker that is restored later must
// learn of them, although it never had them.
std::string derived_kept_key(std::string_view prefix, std::string_view tenant, const ErasureRecord& record);
bool is_erasure_of(std::string_view key, std::string_view queue);
// Shows that the record was written by a sink that knew `secret`.
std::string erasure_signature(const ErasureRecord& record, std::string_view secret);

std::string encode(const ErasureRecord& record);
// Parses the untrusted object that is stored under `key`. Errors: corrupt, naming the key.
Result<ErasureRecord> parse_erasure_record(std::string_view key, std::string_view json);

}  // namespace queen::sink
