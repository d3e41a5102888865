// Keeps a queue's Iceberg table in step with its committed windows.
//
// A window and its snapshot must become visible together. If the table had a commit of its own, a crash
// between the two could leave it without a committed window, or with the same window twice after a redo. So
// the table has none. This class only uploads files, and they become the table when the caller stores the
// location of the metadata file in the commit pointer, in the fenced write that commits the window:
//
//   commit pointer (KV) -> metadata file -> manifest list -> Iceberg manifests -> the windows' data objects
//
// Each of these table files is named by the hash of its content, so no attempt can overwrite that of another.
// A crash or a former owner leaves only files that nothing refers to. The one file that is overwritten is the
// version hint, for readers without a catalog. It is written after the commit, so it may name an old snapshot
// but never an uncommitted one.
//
// The id of a snapshot is the number of the last window that it has. The table is *behind* if that is below
// the pointer's, because it was turned on late or has been replaced. Windows then commit without a snapshot,
// and catch_up() adds them later, from their manifests (adoption.h). Since the table can be derived from the
// windows in this way, a damaged one is replaced by an empty one, and never stops mirroring.
//
// See docs/formats/iceberg.md.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>

#include "sink_format/manifest.h"
#include "table/adoption.h"
#include "table/table_store.h"

namespace queen::sink {

// Returns how long an Iceberg snapshot is kept after the next one is added, in µs.
std::int64_t snapshot_age_us(const SinkContext& sink);

// Writes a queue's Iceberg table while this node holds the queue's lease. Used on the sink's executor.
// append() and catch_up() return the location of the table's new metadata file, which is empty while there is
// no table. The caller must store it in the KV row of the queue's last commit before any other call, or stop
// working on the queue.
class TableWriter {
 public:
  TableWriter(QueueContext& context, Lease& lease)
      : context_(context), lease_(lease), store_(context, lease) {}

  // Uploads an Iceberg snapshot for `window`, the sink's commit that follows its last one, `pointer`. It adds
  // none while the table still lacks earlier commits. If in that state `window` is a change by maintenance,
  // the table is replaced by an empty one, because it cannot catch up across such a change.
  Task<JobResult<std::string>> append(const Committed& pointer, const Manifest& window);
  // Moves the Iceberg table to the configured key prefix if that has changed, and adds some of the sink's
  // commits that the table lacks. A permanent error does not stop the copying of the queue: it is shown in
  // the status, and the work resumes later.
  Task<JobResult<std::string>> catch_up(const Committed& pointer);
  // Returns whether the Iceberg table still lacks some of the sink's commits, and catch_up() is due to add
  // them.
  bool adopting() const { return adoption_ && context_.now_us() >= retry_at_us_; }
  // Returns the size of the schemas that the table keeps; 0 until it is loaded.
  std::size_t schema_bytes() const { return stored_ ? stored_->table.metadata.schema_bytes() : 0; }
  // Updates the queue's status and the table's version-hint.text, if they do not show the committed Iceberg
  // snapshot yet.
  Task<void> publish();
  // Returns the monotonic time at which publish() next writes that file.
  std::int64_t hint_due_us() const { return std::max<std::int64_t>(hint_due_us_, 0); }

 private:
  Task<TableResult<void>> load(const Committed& pointer);
  Task<TableResult<void>> move_to_prefix();
  Task<TableResult<void>> adopt(const Committed& pointer);
  std::string table_location() const;
  bool is_under_other_prefix() const;
  void start_new_table();
  Task<JobResult<void>> discard_damaged(const Committed& pointer, const TableError& error);
  void set_table(StoredTable stored);
  iceberg::SnapshotBuilder begin_snapshot(std::uint64_t k, std::int64_t end_us, std::string inventory,
                                          Operation operation = Operation::append) const;

  QueueContext& context_;
  Lease& lease_;
  TableStore store_;
  std::optional<StoredTable> stored_;  // the current Iceberg table; unset until it is loaded
  std::optional<Adoption> adoption_;
  std::string error_;  // why catch_up() last failed to update the Iceberg table; empty if it succeeded
  // Three monotonic times: when to retry a failed catch_up(); when to write Iceberg's version-hint.text next;
  // and until when a delayed earlier PUT may still overwrite that file.
  std::int64_t retry_at_us_ = INT64_MIN;
  std::int64_t hint_due_us_ = INT64_MAX;
  std::int64_t earlier_requests_end_us_ = context_.now_us() + context_.sink.node.redo_wait_us;
};

}  // namespace queen::sink
