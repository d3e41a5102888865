// Unlinks or rewrites sealed files that hold dead records.
#pragma once

#include <deque>
#include <optional>
#include <unordered_map>
#include <vector>

#include "qlog/compaction/compaction.h"
#include "qlog/compaction/liveness.h"
#include "qlog/compaction/rewrite.h"
#include "qlog/queue_logs_impl.h"

namespace queen::qlog::detail {

// Invariant: every record that is live according to the durable checkpoint is on disk. A dead file is
// therefore first removed from the checkpoint's file list, and unlinked only when a later checkpoint is
// durable. Likewise, a copy replaces its file only when a checkpoint begun after the liveness scan is
// durable.
class Reclaimer {
 public:
  // The arguments must outlive this object.
  Reclaimer(QueueLogsImpl& logs, CompactionHost& host, const CompactionSettings& settings);

  // Implements LogCompaction::reclaim_pass.
  ReclaimReport pass();

 private:
  struct ObsoleteFile {
    LogId log;
    SealedFile file;
    std::uint64_t checkpoints_begun = 0;  // the host's count when the file was unlisted
    bool hidden = false;                  // no longer visible to readers
  };
  struct Copy {
    Rewrite rewrite;
    std::uint64_t checkpoints_begun = 0;  // the host's count after the liveness scan
    bool published = false;
  };
  struct FileState {
    std::size_t dead_prefix = 0;
    std::int64_t recheck_at_us = 0;  // monotonic
  };

  bool stopped() { return logs_.poisoned() || !host_.should_continue(); }
  std::int64_t now() const { return settings_.clock->mono_us(); }
  double min_dead_pct() const;

  void unlink_obsolete();
  void hide_obsolete();
  bool unlink(const ObsoleteFile& obsolete);
  void finish_copy();
  void drop(const FileKey& key);

  void examine_unlisted();
  void walk();
  bool walk_log(Log& log);
  bool is_candidate(const FileKey& key);
  // Returns false if the budget ran out.
  bool examine(Log& log, const SealedFile& file);
  bool finish_scan();
  void decide(const LivenessScan& scan);
  void mark_obsolete(Log& log, const SealedFile& file);
  void rewrite(Log& log, const LivenessScan& scan);
  bool may_rewrite() const { return !copy_ && report_.rewritten == 0 && now() >= rewrite_not_before_us_; }

  QueueLogsImpl& logs_;
  CompactionHost& host_;
  const CompactionSettings& settings_;

  std::deque<std::pair<LogId, std::uint32_t>> unlisted_;  // examined before all other files
  std::vector<ObsoleteFile> obsolete_;
  std::optional<Copy> copy_;
  std::optional<LivenessScan> scan_;  // suspended when the budget ran out
  std::vector<FileKey> dropped_;      // evicted in the previous pass
  std::unordered_map<FileKey, FileState, FileKeyHash> file_states_;
  std::int64_t rewrite_not_before_us_ = 0;

  // Where the next pass resumes.
  struct Walk {
    std::vector<LogId> logs;  // the logs of this round, ascending
    std::size_t at = 0;
    std::uint32_t last_file_id = 0;
  } walk_;

  // State of the current pass.
  ReclaimReport report_;
  ReclaimBudget budget_;
};

}  // namespace queen::qlog::detail
