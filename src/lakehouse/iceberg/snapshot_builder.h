// Adds one snapshot to a table: writes its manifests, merges small ones and drops the oldest snapshots, so
// that the cost of a commit does not grow with the table. See docs/formats/iceberg.md, "Merging".
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <vector>

#include "base/result.h"
#include "iceberg/file_names.h"
#include "iceberg/manifest.h"
#include "iceberg/manifest_list.h"
#include "iceberg/table_metadata.h"

namespace queen::iceberg {

// What a writer keeps in memory between snapshots. A new table has only a UUID.
struct Table {
  TableMetadata metadata;
  std::vector<ManifestFile> manifests;  // of the current snapshot, in the order of writing
  MetadataCompressor compressor = {};

  // The id of the current snapshot; 0 for a new table.
  std::uint64_t snapshot_id() const { return metadata.snapshots.empty() ? 0 : metadata.snapshots.back().id; }
};

// How many manifests at the end of `manifests` to merge into a new one that has `files` files.
std::size_t manifests_to_merge(const std::vector<ManifestFile>& manifests, Partitioning partitioning,
                               std::uint64_t files);

struct SnapshotOptions {
  std::uint64_t id = 0;     // greater than the table's current one
  std::int64_t end_us = 0;  // every record is older
  std::string location;     // of the table, which may differ from that of earlier snapshots
  Partitioning partitioning = Partitioning::none;
  std::string operation = "append", inventory = {};  // see Snapshot
  // A snapshot is dropped once it has been superseded for this long, as far as the two counts allow.
  std::int64_t snapshot_age_us = 0;
  std::size_t snapshots_min = 100, snapshots_max = kSnapshotsMax;  // at least 1
};

// The caller does the I/O:
//
//   remove and add files
//   while pending_files() > 0: download merge_inputs(), then upload write_manifest()
//   upload the two files of finish(), in order
//
// To bound memory, it may also write manifests between adding files. Not thread-safe. After an error the
// builder must be discarded.
class SnapshotBuilder {
 public:
  SnapshotBuilder(Table table, SnapshotOptions options);

  // Changes the schema to `fields` if they are newer. Returns false, and changes nothing, if neither can
  // follow the other.
  [[nodiscard]] bool add_fields(const Fields& fields);
  void add_message_columns() { table_.metadata.message_columns = true; }
  // Sets the file's snapshot and partition. A file that spans several partitions of the default spec gets a
  // coarser spec. Timestamps are in µs.
  void add_file(DataFile file, std::int64_t min_ts, std::int64_t max_ts);
  const std::vector<ManifestFile>& manifests() const { return table_.manifests; }
  // Removes the files of `manifests()[index]` that are in `locations` from the table, and from `locations`.
  // If there are any, its other files become pending. `content` is untrusted. Errors: corrupt.
  Status remove_files(std::size_t index, BytesView content, std::set<std::string>& locations);
  void count_lost_records(std::uint64_t records) { snapshot_.lost_records += records; }
  void count_omitted_windows(std::uint64_t windows) { table_.metadata.windows_omitted += windows; }

  // Files that are in no manifest yet.
  std::size_t pending_files() const;
  // The locations of the manifests that the next one replaces. Requires pending files.
  std::vector<std::string> merge_inputs() const;
  // `inputs` are the contents of merge_inputs(), which are untrusted. Errors: corrupt (an input), invalid.
  Result<File> write_manifest(const std::vector<Bytes>& inputs);

  struct Finished {
    Table table;
    File manifest_list, metadata;
  };
  // Requires that no file is pending. Errors: invalid.
  Result<Finished> finish(FileKind metadata_kind) &&;

 private:
  struct NextManifest {
    Partitioning partitioning;
    bool deleted;
    std::size_t files, merged;
  };
  NextManifest next_manifest() const;
  void expire_snapshots();

  Table table_;
  SnapshotOptions options_;
  Snapshot snapshot_;
  // By spec and DataFile::deleted.
  std::map<std::pair<Partitioning, bool>, std::deque<DataFile>> pending_;  // no list is empty
};

}  // namespace queen::iceberg
