// Reads the files of a queue's Iceberg table (docs/formats/iceberg.md).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cli/lake/bucket.h"
#include "iceberg/manifest.h"
#include "iceberg/manifest_list.h"

namespace queen::cli {

// Every call blocks. Errors: unavailable; corrupt, naming the file, if it is missing, is in another bucket,
// does not have the hash in its name or cannot be decoded.
class TableFiles {
 public:
  // `bucket` must outlive this object. `bucket_name` is its name in locations.
  TableFiles(LakeBucket& bucket, std::string bucket_name) : bucket_(bucket), name_(std::move(bucket_name)) {}

  LakeBucket& bucket() const { return bucket_; }
  std::string location_of(std::string_view key) const;
  bool is_in_bucket(std::string_view location) const;
  std::string hint_key() const;

  // The location of the metadata file that the version hint names; nullopt if there is no hint.
  Result<std::optional<std::string>> hinted_metadata() const;
  Result<iceberg::TableMetadata> metadata(const std::string& location) const;
  Result<std::vector<iceberg::ManifestFile>> manifest_list(const iceberg::Snapshot& snapshot) const;
  // Also checks the size and the number of files that the list declares.
  Result<std::vector<iceberg::DataFile>> manifest(const iceberg::ManifestFile& listed) const;

 private:
  Result<Bytes> read(const std::string& location) const;

  LakeBucket& bucket_;
  std::string name_;
};

}  // namespace queen::cli
