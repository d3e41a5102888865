// Manifest lists: Avro files that list the manifests of one snapshot (https://iceberg.apache.org/spec/,
// "Manifest Lists").
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "iceberg/table_metadata.h"

namespace queen::iceberg {

// Describes one manifest.
struct ManifestFile {
  std::string location;
  std::uint64_t bytes = 0;
  Partitioning partitioning = Partitioning::none;
  std::uint64_t snapshot_id = 0;         // the snapshot that wrote it
  std::uint64_t oldest_snapshot_id = 0;  // the lowest among its files
  std::uint64_t added_files = 0, added_records = 0;
  std::uint64_t existing_files = 0, existing_records = 0;
  std::int32_t partition_min = 0, partition_max = 0;     // among its files
  std::uint64_t deleted_files = 0, deleted_records = 0;  // a manifest with these has no others

  std::uint64_t files() const { return added_files + existing_files; }
  bool operator==(const ManifestFile&) const = default;
};

// The output depends only on the arguments. Errors: invalid (a number is out of range, or a location is not
// UTF-8).
Result<Bytes> encode_manifest_list(const TableMetadata& table, const Snapshot& snapshot,
                                   const std::vector<ManifestFile>& manifests);
// Decodes untrusted bytes that encode_manifest_list() wrote. Errors: corrupt.
Result<std::vector<ManifestFile>> decode_manifest_list(BytesView bytes);

}  // namespace queen::iceberg
