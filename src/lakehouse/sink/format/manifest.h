// A window's manifest is written after its objects and marks the upload as finished (docs/formats/bucket.md).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "lake/statistics.h"
#include "sink/format/documents.h"
#include "sink/format/layout.h"

namespace queen::sink {

// Records that left the log without reaching an object.
using LostRange = OffsetRange;

struct ManifestObject {
  std::string key;
  std::uint64_t bytes = 0, records = 0;
  std::string sha256;               // of the object's bytes, lower-case hex
  std::optional<PartitionRun> run;  // layout per-partition only
  // Only of Parquet objects with records. `payload` has no bounds.
  std::vector<lake::ColumnStatistics> statistics = {};
  std::string footer_sha256 = {};  // only with identity columns, for readers of ranges
  bool operator==(const ManifestObject&) const = default;
};

struct Manifest {
  std::string sink, tenant, queue;
  WindowBounds bounds;
  std::string format, compression, layout;
  std::vector<ManifestObject> objects;
  std::uint64_t records = 0, bytes = 0;        // sums over `objects`
  std::uint64_t partitions = 0;                // distinct partitions with records
  std::optional<std::int64_t> min_ts, max_ts;  // µs; unset if there are no records
  std::vector<LostRange> lost;
  std::string previous = {};  // key of the manifest before this one, if it is under another prefix
  std::string writer;
  std::int64_t committed_at_us = 0;  // the writer's wall clock; encoded in whole ms
  lake::Columns columns = {};
  std::vector<std::uint64_t> misfits = {};  // for each of `columns`: values stored as NULL for not fitting
  bool message_columns = false;
  Operation operation = Operation::append;
  std::string inventory = {};  // key of the root that applies from this window on; empty if there is none
  std::vector<AbandonedSpan> abandoned = {};  // as in the commit pointer
  std::optional<DecodingResult> decoding = {};
  bool operator==(const Manifest&) const = default;
};

// The manifest of the maintenance window that follows the window of `pointer`.
Manifest maintenance_manifest(const MaintenanceIntent& intent, const Committed& pointer, std::string sink,
                              const LakePath& path);

// Returns compact JSON in the documented field order.
std::string encode(const Manifest& manifest);
// Unknown fields are ignored; `tenant` and `lost` may be absent. Errors: corrupt, naming the field.
Result<Manifest> parse_manifest(std::string_view json);
// Parses the manifest that is stored under `key`, for a reader that follows the keys in it. The reader's
// credentials may reach more of the bucket than those of the manifest's author, so it is also corrupt if an
// object is outside the data folder beside `key`, or if `previous` is not this queue's preceding manifest.
Result<Manifest> parse_manifest_at(std::string_view key, std::string_view json);

// The key of the manifest of the window before that of `manifest`, whose own key is `key`.
std::string previous_manifest_key(const Manifest& manifest, std::string_view key);

// Returns whether `manifest` is the finished upload of `intent` for this sink, tenant and queue.
bool matches(const Manifest& manifest, const Intent& intent, std::string_view sink, const LakePath& path);

}  // namespace queen::sink
