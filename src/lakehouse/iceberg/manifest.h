// Manifests: Avro files that list data files (https://iceberg.apache.org/spec/, "Manifests").
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "iceberg/table_metadata.h"
#include "lake/statistics.h"

namespace queen::iceberg {

// Bounds the memory that writing or merging one manifest takes.
inline constexpr std::size_t kManifestFilesMax = 2048;

struct DataFile {
  std::string location;
  std::uint64_t snapshot_id = 0;  // the snapshot that added it
  std::int32_t partition = 0;     // see partition_of()
  std::uint64_t records = 0, bytes = 0;
  std::vector<lake::ColumnStatistics> columns;  // by ascending field id; any may be missing
  bool deleted = false;                         // by the snapshot that writes the manifest
  bool operator==(const DataFile&) const = default;
};

// The files that `snapshot_id` added get the status ADDED, and the others EXISTING or DELETED. The output
// depends only on the arguments. Errors: invalid (a number exceeds 2^63 - 1, or a location is not UTF-8).
Result<Bytes> encode_manifest(const TableMetadata& table, std::uint64_t snapshot_id,
                              Partitioning partitioning, const std::vector<DataFile>& files);
// Decodes untrusted bytes that encode_manifest() wrote, without the deleted files. Errors: corrupt.
Result<std::vector<DataFile>> decode_manifest(BytesView bytes);

}  // namespace queen::iceberg
