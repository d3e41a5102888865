// Finds the dead records of a sealed file using only its index.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "qlog/compaction/compaction.h"
#include "qlog/log.h"

namespace queen::qlog::detail {

// The work remaining to one reclaim pass.
struct ReclaimBudget {
  std::uint64_t lookups_left = 0;
  std::int64_t deadline_us = 0;  // monotonic
  Clock* clock = nullptr;

  bool spent() const { return lookups_left == 0 || clock->mono_us() >= deadline_us; }
};

// The scan can be suspended between lookups. This is safe because a dead record never becomes live again; a
// record that dies after it was examined is found by a later scan.
class LivenessScan {
 public:
  // `dead_prefix` is the number of leading index records already known to be dead.
  LivenessScan(LogId log, SealedFile file, std::shared_ptr<const SealedIndex> index, std::size_t dead_prefix);

  // Estimates the percentage of dead records from a sample of up to 32.
  double sample_dead_pct(CompactionHost& host, ReclaimBudget& budget) const;
  // Continues the scan. Returns true when it is complete and false if the budget ran out.
  bool advance(CompactionHost& host, ReclaimBudget& budget);

  LogId log() const { return log_; }
  const SealedFile& file() const { return file_; }
  std::size_t dead_prefix() const { return dead_prefix_; }
  bool any_dead() const { return any_dead_; }
  std::size_t live_partitions() const { return alive_.size(); }
  bool all_dead() const { return dead_prefix_ == index_->count(); }
  // Returns the percentage of message bytes that are dead. Requires a complete scan.
  double dead_pct() const;
  // Returns the live records in file order. Requires a complete scan.
  std::vector<IndexRecord> live() const;
  // Releases the index pages that the scan made resident.
  void release_pages() const { index_->release_pages(); }

 private:
  struct Run {
    Pid pid;
    std::size_t from = 0, to = 0;  // range of index records
    std::size_t dead_to = 0;
  };

  std::vector<Run> next_runs(std::size_t limit) const;
  // Whether the record is dead unless it is pinned.
  bool expired(const IndexRecord& record, const std::optional<CompactionHost::Partition>& partition) const;
  // Returns the pinned records among the expired ones of `run`, each as a run of its own.
  std::vector<Run> pinned(CompactionHost& host, const Run& run) const;
  void classify(CompactionHost& host, Run run, const std::optional<CompactionHost::Partition>& partition);

  const LogId log_;
  const SealedFile file_;
  const std::shared_ptr<const SealedIndex> index_;  // shared with the index cache
  std::size_t dead_prefix_;
  std::size_t at_;  // the next index record to examine
  bool any_dead_;
  std::vector<Run> alive_;  // runs with live records, which are [dead_to, to)
};

}  // namespace queen::qlog::detail
