// The background work of every node, leader or not: log compaction, scrubs, the deduplication budget and the
// watermark checks.
#pragma once

#include "broker/jobs/compactor.h"
#include "broker/jobs/eraser.h"
#include "broker/jobs/log_scrub.h"
#include "broker/jobs/row_evictor.h"
#include "broker/jobs/store_scrub.h"
#include "broker/pipeline/pipeline.h"

namespace queen::broker {

class Maintenance {
 public:
  // `node` and `pipeline` outlive it. `disk_hint` says what is filling the disk, for `storage_full` errors.
  Maintenance(const NodeContext& node, Pipeline& pipeline,
              std::function<std::optional<std::string>()> disk_hint);

  void start();
  // Returns once compaction and the log scrub have stopped; a copy in progress is abandoned. It must precede
  // the last checkpoint, which lists the log files.
  void stop();

  // Must be told of every applied entry.
  ReleaseTracker& releases() { return releases_; }
  // Thread-safe.
  std::uint64_t erasures_running() const { return eraser_.running(); }

 private:
  void check_watermarks();

  const NodeContext& node_;
  DiskWatermark& watermark_;
  MemoryWatermark& memory_;
  IdIndex& ids_;
  const std::function<std::optional<std::string>()> disk_hint_;
  ReleaseTracker releases_{node_.writer_store, node_.logs.layout()};
  Compactor compaction_;
  Eraser eraser_;
  LogScrub log_scrub_;
  StoreScrub store_scrub_;
  RowEvictor evictor_;
};

}  // namespace queen::broker
