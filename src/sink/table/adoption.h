// Adds committed windows that a table lacks to one snapshot. It follows the manifests back from the commit
// pointer, so it needs no listing and cannot meet an uncommitted window.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "iceberg/snapshot_builder.h"
#include "sink/format/manifest.h"
#include "sink/runtime/sink_context.h"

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
  bool complete() const { return next_.k <= table_k_; }
  iceberg::SnapshotBuilder& builder() { return builder_; }

 private:
  Task<std::optional<RunStop>> read_window();
  Task<tl::expected<bool, RunStop>> has_objects(const Manifest& manifest);

  QueueContext& context_;
  Lease& lease_;
  iceberg::SnapshotBuilder builder_;
  std::uint64_t table_k_;
  struct {
    std::uint64_t k;
    std::string key;         // of its manifest
    std::int64_t t_end_max;  // µs
  } next_;
};

}  // namespace queen::sink
