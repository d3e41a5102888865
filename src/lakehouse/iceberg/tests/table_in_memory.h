// A table whose files are kept in a map, for tests and the benchmark.
#pragma once

#include <fmt/format.h>

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "iceberg/snapshot_builder.h"

namespace queen::iceberg::test {

inline constexpr std::int64_t kHourUs = 3600'000'000;
inline constexpr std::int64_t kStartUs = 500'000 * kHourUs;

struct TableInMemory {
  TableInMemory() { table.metadata.uuid = "5f0b9f0e-3f1c-4f5e-9d0a-8a2f6f1d2c33"; }

  SnapshotBuilder begin(std::int64_t end_us, Partitioning partitioning = Partitioning::hour) const {
    return {table,
            {.id = table.snapshot_id() + 1,
             .end_us = end_us,
             .location = location,
             .partitioning = partitioning,
             .snapshot_age_us = snapshot_age_us}};
  }
  void commit(SnapshotBuilder builder) {
    while (builder.pending_files() > 0) {
      std::vector<Bytes> inputs;
      for (const std::string& input : builder.merge_inputs()) inputs.push_back(files.at(input));
      store(builder.write_manifest(inputs).value());
    }
    SnapshotBuilder::Finished finished = std::move(builder).finish(metadata_kind).value();
    table = std::move(finished.table);
    metadata_location = finished.metadata.location;
    store(std::move(finished.manifest_list));
    store(std::move(finished.metadata));
  }
  void store(File file) {
    bytes_written += file.content.size();
    files[file.location] = std::move(file.content);
  }

  std::string location = "s3://lake/table";
  std::int64_t snapshot_age_us = 0;
  FileKind metadata_kind = FileKind::gzip_metadata;
  Table table;
  std::string metadata_location;
  std::map<std::string, Bytes> files;  // by location
  std::uint64_t bytes_written = 0;
};

}  // namespace queen::iceberg::test
