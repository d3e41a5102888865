// Seals files by age and removes empty logs.
#pragma once

#include <vector>

#include "qlog/compaction/compaction.h"
#include "qlog/queue_logs_impl.h"

namespace queen::qlog::detail {

class IdlePass {
 public:
  // The arguments must outlive this object.
  IdlePass(QueueLogsImpl& logs, CompactionHost& host, const CompactionSettings& settings)
      : logs_(logs), host_(host), settings_(settings) {}

  // Implements LogCompaction::idle_pass.
  Result<IdleReport> run(std::int64_t now_us);

 private:
  struct Removal {
    LogId log;
    std::uint64_t checkpoints_begun = 0;  // the host's count when the removal was planned
  };

  bool is_per_queue(LogId log) const;
  bool old_enough(const ActiveFile& file, std::int64_t now_us) const;
  bool sealable(const ActiveFile& file) const;
  bool removable(const Log& log);
  Result<bool> seal(Log& log, std::int64_t now_us);
  bool plan_removal(Log& log);
  Status finish_removals(IdleReport& report);
  // Returns false if the removal must be retried. An error means that the logs are poisoned.
  Result<bool> finish_removal(const Removal& removal, IdleReport& report);
  Status rename_to_dead(const Log& log);
  Status write_removal_marker();
  void sweep(LogId log);

  QueueLogsImpl& logs_;
  CompactionHost& host_;
  const CompactionSettings& settings_;
  std::vector<Removal> removals_;
  LogId next_;                   // where the next pass resumes
  bool marker_written_ = false;  // the REMOVED marker is durable
};

}  // namespace queen::qlog::detail
