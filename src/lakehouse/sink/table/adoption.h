// Adds committed windows that a table lacks to one snapshot. It follows LiveFiles back from the commit
// pointer, so it needs no listing and cannot meet an uncommitted window.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "iceberg/snapshot_builder.h"
#include "sink/context/sink_context.h"
#include "sink/format/live_files.h"

namespace queen::sink {

// Used on the sink's executor. `context` and `lease` outlive it.
class Adoption {
 public:
  // Adopts the windows after `table_k`, up to that of `pointer`.
  Adoption(QueueContext& context, Lease& lease, iceberg::SnapshotBuilder builder, const Committed& pointer,
           std::uint64_t table_k);

  // Adds more windows to builder(), for about two seconds, so that the queue keeps being mirrored in between.
  // After a RunStop it can be called again.
  Task<std::optional<RunStop>> read_windows();
  bool complete() const { return files_.done() && !page_; }
  iceberg::SnapshotBuilder& builder() { return builder_; }

 private:
  Task<std::optional<RunStop>> read_page();
  Task<std::optional<RunStop>> add_window_objects();
  Task<tl::expected<bool, RunStop>> has_objects(std::span<const ManifestObject> objects);
  Task<std::optional<RunStop>> add_next_file();

  QueueContext& context_;
  Lease& lease_;
  iceberg::SnapshotBuilder builder_;
  Committed pointer_;
  LiveFiles files_;
  std::optional<FilePage> page_;  // read, and not yet added
};

}  // namespace queen::sink
