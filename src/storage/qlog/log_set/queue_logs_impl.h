// Implements QueueLogs as a collection of Log objects.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <set>
#include <unordered_map>

#include "base/invariant.h"
#include "base/mutex.h"
#include "qlog/log/log.h"
#include "qlog/log/log_cursor.h"
#include "qlog/log_set/reclamation.h"
#include "qlog/queue_logs.h"
#include "qlog/recovery/manifest.h"
#include "qlog/recovery/merge.h"

namespace queen::qlog::detail {

// Lock order: truncation_mutex_, LogLocks, sync_mutex_, logs_mutex_, Log::mutex_, changed_mutex_. Only the
// first three are held across I/O. The writer holds the LogLock of every log that a group commit writes to;
// other threads try-lock one at a time.
class QueueLogsImpl final : public QueueLogs {
 public:
  struct Recovered {
    Layout layout;
    // Shared ownership keeps a removed log alive until its last reader finishes.
    std::unordered_map<LogId, std::shared_ptr<Log>> logs;
    std::set<LogId> changed_files;  // logs whose files differ from the checkpoint's list
    std::vector<ReplayEntry> replay;
    RecoveryReport report;
    std::uint64_t durable_index = 0;
    AppendsOf appends_of;
  };

  // The logs in `recovered.logs` must have been constructed with `*shared`.
  QueueLogsImpl(std::unique_ptr<SharedState> shared, ParallelRunner& runner, Recovered recovered);

  const RecoveryReport& recovery() const override { return report_; }
  Status replay(const std::function<Status(const RecoveredEntry&)>& apply) override;
  const Layout& layout() const override { return layout_; }
  Result<WrittenGroup> write_group(std::span<const EntryToWrite> group) override;
  Status sync(const WrittenGroup& group) override;
  Status truncate(EntryIndex first) override;
  Result<std::vector<StoredEntry>> read_entries(EntryIndex first, EntryIndex last,
                                                std::uint64_t bytes_max) override;
  Result<ReadBatch> read(LogId log, Pid pid, std::uint64_t from_offset, const ReadLimits& limits) override;
  Result<FileOrderRead> scan_in_file_order(const FileOrderRequest& request) override;
  Result<FileOrderRead> look_up_in_file_order(const FileOrderRequest& request,
                                              NextPartitions next_partitions) override;
  Result<std::vector<AppendInfo>> locate(LogId log, Pid pid, std::uint64_t from_offset,
                                         std::size_t appends_max) override;
  Result<std::uint64_t> offset_for_timestamp(LogId log, Pid pid, std::uint64_t from_offset,
                                             std::uint64_t end_offset, std::int64_t since_us) override;
  Result<std::optional<AppendHashes>> hashes_at(LogId log, Pid pid, std::uint64_t offset) override;
  Result<std::uint32_t> raw_bytes_of(LogId log, Pid pid, const AppendInfo& append) override;
  std::map<LogId, std::vector<std::uint32_t>> files() const override;
  std::size_t file_count(LogId log) const override;
  bool exists(LogId log) const override { return find(log) != nullptr; }
  std::vector<LogFiles> take_changed_files() override;
  bool files_changed() const override;
  std::unique_ptr<LogReclamation> make_reclamation(ReclamationHost& host,
                                                   ReclamationSettings settings) override;
  std::unique_ptr<LogScrub> make_scrub() override;
  std::vector<DamagedFile> damaged_files() const override;
  Result<std::optional<Hole>> find_hole(LogId log, std::uint32_t file_id, EntryIndex committed) override;
  Result<RecordRange> read_record_range(LogId log, std::uint64_t first_seq, std::uint64_t last_seq) override;
  std::uint64_t bytes_on_disk() const override;
  LogStats stats() const override;
  void stop_waiting() override { shared_->stop_waiting(); }
  Status close() override;

  // --- Reclamation ---
  // Returns the caches, options and disk that all logs share.
  SharedState& shared() { return *shared_; }
  Manifest& manifest() { return manifest_; }
  std::vector<LogId> log_ids() const;  // ascending
  std::shared_ptr<Log> find(LogId log) const;
  // Makes the next checkpoint rewrite the file list of `log`.
  void mark_changed(LogId log);
  // Returns a lower bound on the index of the next entry to be written.
  std::uint64_t next_index() const { return last_index_.load(std::memory_order_acquire) + 1; }
  // Returns the index up to which every entry is synced in all of its logs.
  std::uint64_t synced_index() const { return synced_index_.load(std::memory_order_acquire); }
  // The logs are poisoned by an error that leaves the contents of a file unknown, and by close(). They then
  // refuse all writes.
  bool poisoned() const { return poisoned_; }
  Error poison(Error cause);
  // Forgets a log whose directory has been removed.
  void remove(Log& log) REQUIRES(log.log_lock());
  // A truncation holds this mutex exclusively, so holding it shared keeps all files from being truncated.
  SharedMutex& truncation_mutex() THREAD_SAFETY(lock_returned(truncation_mutex_)) {
    return truncation_mutex_;
  }

 private:
  // The records that one group commit writes to one log. The buffers are reused by the next group commit.
  struct LogBatch {
    std::shared_ptr<Log> log;
    std::unique_lock<LogLock> log_lock;  // held while this log's records are encoded and written
    Bytes bytes;
    std::vector<IndexRecord> index;  // the message records in `bytes`, with positions from its start
    std::uint64_t last_seq = 0;
    Status written;

    // Returns the log, whose lock must be held. Clang's thread-safety analysis cannot track a varying number
    // of locks, so this is checked at run time.
    Log& locked() const THREAD_SAFETY(assert_capability(locked().log_lock())) {
      INVARIANT(log_lock.owns_lock(), "log {} is written without its lock", log->id().value);
      return *log;
    }
  };

  // Finds or creates `log`, and stores it in `batch` with its lock held.
  Status lock_log(LogBatch& batch, LogId log, const EntryToWrite& first);
  Status check_group(std::span<const EntryToWrite> group) const;
  Status prepare_logs(std::span<const EntryToWrite> group);
  Status roll_full_logs(const EntryToWrite& first);
  Status add_to_manifest();
  Result<WrittenGroup> lock_and_write(std::span<const EntryToWrite> group);
  LogBatch& batch_for(LogId log);
  void encode(const EntryToWrite& entry);
  void encode_part(LogId log, Record record, BytesView body);
  void encode_message(const EntryToWrite& entry, const MessageToWrite& message);
  Status write_batches();
  Status write_slice(std::span<LogBatch> batches);
  Status sync_early(std::span<LogBatch> batches);
  Error undo(Error cause);
  Status truncate_logs(EntryIndex first);
  Status check_not_poisoned() const;
  Status sync_logs(std::span<const std::shared_ptr<Log>> logs);
  std::vector<std::shared_ptr<Log>> all_logs() const;

  std::unique_ptr<SharedState> shared_;
  ParallelRunner& runner_;
  Manifest manifest_{*shared_};
  const RecoveryReport report_;
  const Layout layout_;
  // The index of the last entry that the checkpoint included when the logs were opened.
  const std::uint64_t durable_index_;
  const AppendsOf appends_of_;

  mutable SharedMutex logs_mutex_;
  std::unordered_map<LogId, std::shared_ptr<Log>> logs_ GUARDED_BY(logs_mutex_);

  std::atomic<std::uint64_t> last_index_;    // index of the last entry written; updated only by the writer
  std::atomic<std::uint64_t> synced_index_;  // every entry up to this index is synced in all of its logs

  mutable Mutex changed_mutex_;
  std::set<LogId> changed_files_ GUARDED_BY(changed_mutex_);

  // The write buffers, one per log of a group commit. They and the next three members are used only by the
  // writer thread.
  std::vector<LogBatch> batches_;
  std::size_t batches_used_ = 0;
  std::vector<LogId> group_logs_;  // the logs of the current group commit, ascending; parallel to `batches_`
  std::optional<EntryIndex> unfinished_truncation_;

  SharedMutex truncation_mutex_;
  std::vector<ReplayEntry> replay_ GUARDED_BY(truncation_mutex_);
  EntryBookmarks bookmarks_;

  Mutex sync_mutex_;  // serialises syncs: the kernel reports a write error to only one caller
  std::atomic<bool> poisoned_{false};
  std::atomic<std::uint64_t> syncs_{0}, sync_us_{0};
};

// Calls `operation`, and retries it if it failed while a file of `log` was being replaced or removed.
template <class Operation>
auto retry_on_file_swap(const Log& log, const Operation& operation) {
  for (;;) {
    const std::uint64_t swaps = log.swaps();
    auto result = operation();
    if (result || log.swaps() == swaps) return result;
  }
}

// Reads one entry record. Errors: corrupt, unavailable.
Result<RecoveredEntry> read_entry_record(SharedState& shared, const ReplayEntry& at);

}  // namespace queen::qlog::detail
