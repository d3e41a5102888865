// Frees the space of dead records: unlinks a sealed file that has no live record, and rewrites one that has
// some.
//
// A message record is dead once its partition is gone or retention has passed it, unless a dead letter or a
// lease pins it. The file's index and the applied store are enough to tell. But the applied store is ahead of
// the disk. A crash returns to the last durable checkpoint, in which the record may still be live, and which
// lists the file as one that must exist. Unlinking the file at once would make that boot fail.
//
// So there are two rules:
//
// 1. A file is examined only when all of its entries are at or below the recovery floor. Nothing replays
//    them, sends them to another replica or truncates them any more, so a rewrite can drop the entry parts.
// 2. A record leaves the disk only when a checkpoint is durable that began after the record was found dead.
//    Dead records never come back to life, so that checkpoint and all later ones do without it.
//
//                checkpoint n may be running      checkpoint n+1 is durable
//   all dead     scan, mark the file obsolete     leave the manifest, hide from readers, unlink
//   partly dead  scan, copy the live records      switch readers to the copy, rename it over the file
//
// A crash before the last step leaves the old file, with more records than are needed. The next boot deletes
// an unfinished copy, and the file is examined again. A reader that loses its file during a read sees
// Log::swaps() change, and looks the record up again.
//
// The work is done in short passes. A scan can be suspended between passes, and a file with nothing to free
// is skipped until the host reports that one of its records may have died.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <unordered_map>
#include <vector>

#include "qlog/log/log.h"
#include "qlog/log_set/queue_logs_impl.h"
#include "qlog/log_set/reclamation.h"

namespace queen::qlog::detail {

// The partition lookups and the time that the current pass of space reclamation may still use.
struct ReclaimBudget {
  std::uint64_t lookups_left = 0;
  std::uint64_t lookups_at_once = 0;
  std::int64_t deadline_us = 0;  // when the reclaim pass must stop, on the monotonic clock
  Clock* clock = nullptr;

  bool spent() const { return lookups_left == 0 || clock->mono_us() >= deadline_us; }
};

// Finds the live records of one sealed file by looking up the partitions in its index. The scan can be
// suspended between lookups. This is safe because a dead record never becomes live again; a record that dies
// after it was examined is found by a later scan.
class LivenessScan {
 public:
  // `dead_prefix` is the number of leading index records already known to be dead.
  LivenessScan(LogId log, SealedFile file, std::shared_ptr<const SealedIndex> index, std::size_t dead_prefix);

  // Estimates the percentage of dead records from a sample of up to 32.
  double sample_dead_pct(ReclamationHost& host, ReclaimBudget& budget) const;
  // Continues the search for the file's live records. Returns true when it is complete, and false if `budget`
  // ran out of time or lookups.
  bool advance(ReclamationHost& host, ReclaimBudget& budget);

  LogId log() const { return log_; }
  const SealedFile& file() const { return file_; }
  std::size_t dead_prefix() const { return dead_prefix_; }
  bool any_dead() const { return any_dead_; }
  bool any_pinned() const { return any_pinned_; }
  // The timestamp of the oldest record that has not expired. Requires a complete scan.
  std::int64_t oldest_live_us() const { return oldest_live_us_; }
  std::size_t live_partitions() const { return alive_.size(); }
  bool all_dead() const { return dead_prefix_ == index_->count(); }
  // Returns the percentage of message bytes that are dead. Requires a complete scan.
  double dead_pct() const;
  // Returns whether the file has records that hold no messages (entries, stubs or padding), which a rewrite
  // leaves out.
  bool has_unindexed_records() const;
  // Returns the live records in file order. Requires a complete scan.
  std::vector<IndexRecord> live() const;
  // Releases the index pages that the scan made resident.
  void release_pages() const { index_->release_pages(); }

 private:
  // The consecutive index records of one partition.
  struct Run {
    Pid pid;
    std::size_t from = 0, to = 0;  // the partition's records are at positions [from, to) of the file's index
    std::size_t dead_to = 0;       // the partition's records before this index position have expired
  };

  std::vector<Run> next_runs(std::size_t limit) const;
  // Returns whether the record has expired: its partition is gone, or retention has passed its last offset.
  // Such a record is dead unless a lease or a dead letter still refers to it.
  bool expired(const IndexRecord& record, const std::optional<ReclamationHost::Partition>& partition) const;
  // Returns those of one partition's expired records that must be kept, because a lease or a dead letter
  // still refers to them. Each result is a range of one position in the file's index.
  std::vector<Run> pinned(ReclamationHost& host, const Run& run) const;
  void classify(ReclamationHost& host, Run run, const std::optional<ReclamationHost::Partition>& partition);

  const LogId log_;
  const SealedFile file_;
  // The index of the scanned file, shared with the index cache.
  const std::shared_ptr<const SealedIndex> index_;
  std::size_t dead_prefix_;
  std::size_t at_;  // the position in the log file's index at which the scan continues
  bool any_dead_;
  bool any_pinned_ = false;
  std::int64_t oldest_live_us_ = INT64_MAX;
  // The live records found so far. Each element stands for the positions [dead_to, to) of the file's index.
  std::vector<Run> alive_;
};

// A copy of the live records of a sealed file, which has not yet replaced that file.
struct Rewrite {
  LogId log;
  SealedFile old, fresh;
  std::shared_ptr<disk::File> file;  // the open copy; later shared with the file cache and readers
  Bytes index;                       // the encoded index of the copy
};

// Verifies the records in `live` (non-empty, in file order), copies them to a `.compact` file and syncs it.
// Removes the copy on failure. Errors: corrupt, full, unavailable (also when cancelled).
Result<Rewrite> copy_live(SharedState& shared, LogId log, const SealedFile& file,
                          const std::vector<IndexRecord>& live, const std::function<bool()>& should_continue);

// Redirects new reads of a log file to its rewritten copy; reads in progress keep the old file. The copy
// stays open until rename_copy(), because opening the file's path would still give the old file. Returns
// false, having done nothing, if the log's lock is busy.
bool publish_copy(SharedState& shared, Log& log, const Rewrite& rewrite);

// Durably replaces a log file's index, and then the file, with their rewritten copies. Call after
// publish_copy(). Errors: full, unavailable; readers keep using the copy and the caller should retry.
Status rename_copy(SharedState& shared, const Rewrite& rewrite);

// Unlinks or rewrites sealed log files to free the space of expired records. Invariant: every record that is
// live according to the durable checkpoint is on disk.
class FileReclaimer {
 public:
  // The arguments must outlive this object.
  FileReclaimer(QueueLogsImpl& logs, ReclamationHost& host, const ReclamationSettings& settings);

  // Does one bounded step of unlinking and rewriting files. See LogReclamation::reclaim_pass().
  ReclaimReport pass();

  // Starts removing erased data, and the entries up to `index`, from all files. See
  // LogReclamation::begin_purge().
  void begin_purge(EntryIndex index);
  // Returns the logs whose active file must be sealed before erased data can be purged from it. Also asks the
  // writer to seal those files, because a busy log always has an unsynced write and cannot be sealed from
  // this thread.
  std::vector<std::shared_ptr<Log>> request_seals();
  // If no sealed file can hold erased data any more, ends the purge and returns true.
  bool finish_purge();

 private:
  struct ObsoleteFile {
    LogId log;
    SealedFile file;
    // How many checkpoints had been started when the file was found to have no live records. The file is
    // unlinked only once a checkpoint that started later is durable.
    std::uint64_t checkpoints_begun = 0;
    bool hidden = false;  // readers no longer see the file, so it can be unlinked
  };
  struct Copy {
    Rewrite rewrite;
    // How many checkpoints had been started when the file was rewritten. The copy replaces the old file only
    // once a checkpoint that started later is durable.
    std::uint64_t checkpoints_begun = 0;
    bool published = false;
  };
  struct FileState {
    std::size_t dead_prefix = 0;
    std::int64_t recheck_at_us = 0;  // earliest time to examine the file again, on the monotonic clock
    // Set if the last scan found nothing to free in the file: the timestamp of its oldest live record. The
    // file is skipped until a record of the same log with this or a later timestamp expires.
    std::optional<std::int64_t> live_from_us;
    bool purged = false;  // the current purge has found no erased data in the file, or has rewritten it
  };

  bool stopped() { return logs_.poisoned() || !host_.should_continue(); }
  std::int64_t now() const { return settings_.clock->mono_us(); }
  double min_dead_pct() const;

  bool must_purge(LogId log, const SealedFile& file) const;
  void unlink_obsolete();
  void hide_obsolete();
  bool unlink(const ObsoleteFile& obsolete);
  void finish_copy();
  void drop(const FileKey& key);

  void apply_releases();
  std::int64_t newest_released_us(const ReclamationHost::Release& release);
  void examine_unlisted();
  void walk();
  bool walk_log(Log& log);
  bool is_candidate(const FileKey& key);
  // Scans a sealed file for dead records, and starts its unlink or rewrite if that is worthwhile. Returns
  // false if this reclaim pass has run out of time or lookups.
  bool examine(Log& log, const SealedFile& file);
  bool finish_scan();
  void decide(const LivenessScan& scan);
  void mark_obsolete(Log& log, const SealedFile& file);
  void rewrite(Log& log, const LivenessScan& scan);
  bool may_rewrite() const;

  QueueLogsImpl& logs_;
  ReclamationHost& host_;
  const ReclamationSettings& settings_;
  const Bounds& bounds_;

  // The files that existed at boot although the checkpoint no longer listed them, as (log, file id). They
  // were about to be unlinked, so they are examined before all other files.
  std::deque<std::pair<LogId, std::uint32_t>> unlisted_;
  std::vector<ObsoleteFile> obsolete_;
  std::optional<Copy> copy_;
  std::optional<LivenessScan> scan_;  // a file's scan that ran out of time or lookups, to be resumed
  // Removed or replaced log files to evict from the caches a second time, in case a concurrent reader has put
  // them back.
  std::vector<FileKey> dropped_;
  std::unordered_map<FileKey, FileState, FileKeyHash> file_states_;
  std::int64_t rewrite_not_before_us_ = 0;

  struct Purge {
    // No entry up to this log index may remain in the files, because it may contain erased data.
    EntryIndex index;
    // For each log, the newest file that had records when the purge of erased data began. Empty if there is
    // no purge.
    std::map<LogId, std::uint32_t> last_files;
    // The checkpoints that had begun when all those files were found sealed. Any later one lists their
    // successors.
    std::optional<std::uint64_t> checkpoints_begun = {};
  } purge_;
  // The log and file at which the next reclaim pass resumes its walk over all sealed files.
  struct Walk {
    std::vector<LogId> logs;  // ids of the logs that existed when the walk over all logs began, ascending
    std::size_t at = 0;
    std::uint32_t last_file_id = 0;
  } walk_;

  // What the current reclaim pass has done, and how much more it may do.
  ReclaimReport report_;
  ReclaimBudget budget_;
};

}  // namespace queen::qlog::detail
