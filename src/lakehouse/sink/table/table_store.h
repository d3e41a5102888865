// Reads and writes the files of a queue's Iceberg table in the bucket.
#pragma once

#include <optional>
#include <string>
#include <tl/expected.hpp>

#include "iceberg/snapshot_builder.h"
#include "sink/context/sink_context.h"
#include "sink/format/inventory.h"

namespace queen::sink {

struct TableError {
  RunStop stop;
  // A file of the table is missing or corrupt, as `stop.why` says. Trying again does not help, but the table
  // can be rebuilt from the windows.
  bool damaged = false;
};
template <class T>
using TableResult = tl::expected<T, TableError>;

// A table whose files are all in the bucket.
struct StoredTable {
  iceberg::Table table;
  std::string location;  // of its metadata file; empty for a new table
};

// Used on the sink's executor. Transient errors are retried.
class TableStore {
 public:
  // `context` and `lease` outlive the store.
  TableStore(QueueContext& context, Lease& lease) : context_(context), lease_(lease) {}

  // Reads two files, whatever the table's age. `location` is untrusted.
  enum class Listed : bool { current, oldest };  // the snapshot whose manifests the result has
  Task<TableResult<StoredTable>> load(std::string location, Listed listed = Listed::current);
  // A manifest's data files, without their SHA-256.
  Task<TableResult<std::vector<ManifestObject>>> objects_in(iceberg::ManifestFile manifest);
  // Applies a maintenance window to `builder`: removes and adds the files that its `inventory` lists as
  // changed.
  Task<TableResult<void>> apply_changes(iceberg::SnapshotBuilder& builder, std::string inventory);
  // Uploads manifests until the builder has no pending file.
  Task<TableResult<void>> write_manifests(iceberg::SnapshotBuilder& builder);
  // Uploads the rest of the snapshot, the metadata file last.
  Task<TableResult<StoredTable>> write_snapshot(iceberg::SnapshotBuilder& builder);
  // Uploads the table's metadata again below `location`, with copies of the current snapshot's manifests.
  // They are copied because another broker may have continued the table at the old location, and `queenctl
  // lake gc` would then delete them there.
  Task<TableResult<StoredTable>> write_moved(iceberg::Table table, std::string location);
  // Makes one attempt to point the version hint at this metadata file. Returns whether it succeeded.
  Task<bool> write_hint(std::string location);

 private:
  Task<TableResult<void>> remove_files(iceberg::SnapshotBuilder& builder, std::vector<LiveFile> files);
  template <class T>
  Task<TableResult<T>> read_part(std::string key, Result<T> (*parse)(std::string_view, std::string_view));
  Task<TableResult<Bytes>> download(std::string location);
  Task<TableResult<void>> upload(iceberg::File file, std::string content_type);

  QueueContext& context_;
  Lease& lease_;
};

}  // namespace queen::sink
