// The queue logs of a node, which serve as both the write-ahead log and the message store.
//
// An entry is spread over the logs that it touches. Each of them gets the entry's message records for its
// partitions, followed by one *part*: the entry itself in the log with the lowest id, and a stub with the
// entry's checksum in the others. A *group* is the consecutive entries that are written and synced together.
//
// write/group_commit.cc explains how entries become durable, log_set/recovery.cc why none of them is lost in
// a crash, and reclamation/file_reclaimer.h how space is freed. The format is in docs/formats/qlog.md.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/async/pool.h"
#include "base/bytes.h"
#include "base/clock.h"
#include "base/crash_points.h"
#include "base/ids.h"
#include "base/log.h"
#include "base/result.h"
#include "disk/disk.h"
#include "qlog/bounds.h"
#include "qlog/file_order.h"
#include "qlog/format/record.h"
#include "qlog/scrub.h"

namespace queen::qlog {

using queen::InlineRunner;
using queen::ParallelRunner;

// Maps queues and partitions to logs. Fixed when the data directory is created.
struct Layout {
  std::uint32_t shards = 0;  // number of logs that all queues share, 1..4096; 0 = each queue has its own
  // Logs per queue, over which its partitions are spread, 1..64; ignored if shards > 0.
  std::uint32_t lanes = 1;

  // Returns the log for the entries that concern a whole queue: the first of the queue's own logs, or the
  // shared log that the queue maps to.
  LogId of_queue(std::string_view tenant, std::string_view queue) const;
  // Returns the log of a partition. `queue_id` is the result of queue_id().
  LogId of_partition(LogId queue_id, Pid pid) const;
  // Returns every log that of_partition() can return for the queue.
  std::vector<LogId> all_of(LogId queue_id) const;
  // Returns the hash that identifies a queue: xxh3_64(tenant, 0x1F, queue), with 0 mapped to 1. It does not
  // depend on the number of logs.
  static LogId queue_id(std::string_view tenant, std::string_view queue);
};

// Describes the entries at the end of the logs that recovery is about to truncate.
struct TailCut {
  EntryIndex first;  // the first entry to remove
  // The highest entry index that the logs' contents prove to have been synced. If it is below `first`, none
  // of the entries to remove is known to have been synced.
  EntryIndex synced;
};

struct Options {
  std::string directory;                      // the directory of the logs, .../qlog
  std::uint64_t segment_bytes = 64ULL << 20;  // roll a file at this size; at least 33
  Layout layout_if_new;  // how to map queues to logs; ignored if the directory already records that
  // Writes the whole entry to every log that it touches. Otherwise only the first log gets the entry, and the
  // others a stub with its checksum.
  bool entry_copies = false;
  bool precreate = true;                      // create the next file when the active one is half full
  std::uint64_t prealloc_bytes = 1ULL << 20;  // most zeros to preallocate after a log's records; 0 = off
  std::uint32_t prealloc_min_syncs = 64;      // how many syncs a log needs before it preallocates space
  std::uint32_t fd_cache = 256;  // how many log files are kept open; 0 = open a file for each use
  bool directories = true;       // build directory files, each an index over many sealed files
  // Sleeps for the given µs while waiting for a file descriptor. If unset, the call fails without waiting.
  std::function<void(std::int64_t)> pause;
  std::uint64_t maps_limit = 65530;  // vm.max_map_count of this machine
  Clock* clock = nullptr;            // optional; enables recovery progress logging and read-ahead
  // Lets tests crash at chosen places; must outlive the logs; null = none.
  CrashPoints* crash_points = nullptr;

  // Where recovery saves a copy of the bytes that it truncates from the ends of the logs (a *cut*). If this
  // is empty, no copy is made.
  std::string cut_directory = {};
  // Called before recovery truncates anything but preallocated zeros, or accepts the loss of a log file. It
  // may be called twice. An error ends the recovery.
  std::function<Status(const TailCut&)> before_cut = nullptr;
  // Lets recovery remove damaged entries above the checkpoint even if they had been synced, instead of
  // failing. Set it only if other replicas have those entries.
  bool may_cut_synced = false;
  // The Raft term of the last entry in the checkpoint. Set it if the cluster may need to rebuild entries from
  // the bytes that recovery truncates and saves in `cut_directory` (qlog/repair/tail.h). Recovery then saves
  // with them the index and term of the last entry that it keeps, and fails rather than truncate records that
  // it cannot save.
  std::optional<std::uint64_t> checkpoint_term = std::nullopt;
  // If false, only the newest kCutsKept copies of the bytes that recoveries have truncated are kept.
  bool keeps_all_cuts = false;
  // The secret value with which the cluster ends every record (Stamp::marker), or 0. If it is set, a search
  // for records after unreadable bytes accepts only those that carry it, because a message's payload could
  // imitate a record.
  std::uint64_t marker = 0;

  Bounds bounds = {};
};

// The state of the logs as recorded by the last store checkpoint.
struct DurableState {
  std::uint64_t durable_index = 0;       // the last entry in the checkpoint; 0 = no checkpoint yet
  std::uint64_t qlog_durable_index = 0;  // recovery fails unless some log reaches this entry index
  std::map<LogId, std::uint64_t> tails;  // for each log, the last checkpointed entry that was written to it
  bool store_missing = false;  // there was no checkpoint file: the logs must be complete from entry 1
  std::map<LogId, std::vector<std::uint32_t>> files;  // for each log, the files that must exist, ascending
  // The mapping of queues to logs, which the files LANES and SHARDS must match. A new data directory has none
  // yet.
  std::optional<Layout> layout = std::nullopt;
};

// Identifies a message record that an entry appends. This module cannot decode entries, so the caller
// supplies a function, AppendsOf, that lists these keys.
struct AppendKey {
  Pid pid;
  std::uint64_t base_offset = 0;
};
using AppendsOf = std::function<Result<std::vector<AppendKey>>(BytesView entry)>;

struct RecoveredEntry {
  EntryIndex index;
  std::uint64_t term = 0;
  std::int64_t now_us = 0;
  Bytes entry;  // the encoded entry, without the payloads of its messages
};

// Identifies the copy, in Options::cut_directory, of all the bytes that one recovery truncated from the logs.
struct KeptCut {
  std::uint64_t number = 0;
  EntryIndex last;  // before recovery truncated them, the logs had reached at least this entry
};

struct RecoveryReport {
  std::uint64_t last_index = 0;  // index of the last entry that recovery kept; the next gets last_index + 1
  std::uint64_t entries_to_replay = 0;
  std::uint64_t entries_truncated = 0;
  std::uint64_t logs = 0, files = 0, bytes_scanned = 0;
  // For each log, the index of the last entry to replay that was written to that log.
  std::map<LogId, std::uint64_t> replayed_tails;
  // The saved copy of the bytes that recovery truncated. Nullopt if no copy was made, or a whole file was
  // lost.
  std::optional<KeptCut> cut = std::nullopt;
};

// One message record of an entry being written. Views stay valid until write_group() returns.
struct MessageToWrite {
  LogId log;
  Pid pid;
  std::uint64_t base_offset = 0;
  std::uint32_t count = 0;
  std::int64_t created_at = 0;
  BytesView hashes;   // the hashes of the messages' transaction ids, or a Kafka batch's id; see AppendIds
  BytesView payload;  // the encoded messages, plain or compressed with zstd, or a Kafka batch
  bool compressed = false;
};

// An entry to write, with its messages. The viewed bytes must stay valid until write_group() returns.
struct EntryToWrite {
  EntryIndex index;
  std::uint64_t term = 0;
  std::int64_t now_us = 0;
  BytesView entry;                           // the encoded entry, without payloads
  std::span<const MessageToWrite> messages;  // the entry's message records, in the order of its appends
  // The logs that the entry is written to: ascending, distinct, not empty, and including every
  // messages[].log.
  std::span<const LogId> touched;
  Stamp stamp = {};  // the trailer of each of the entry's records; the same on every replica
};

// A whole entry with its message records, as it is sent to another node.
struct StoredEntry {
  EntryIndex index;
  std::uint64_t term = 0;
  std::int64_t now_us = 0;
  Bytes entry;                           // the encoded entry, without payloads
  std::vector<MessageToWrite> messages;  // the entry's message records, in the order of its appends
  std::vector<LogId> touched;            // the logs that the entry was written to, ascending
  std::vector<std::shared_ptr<const Bytes>> owned;  // buffers that `messages` point into

  EntryToWrite to_write(Stamp stamp = {}) const {
    return {index, term, now_us, entry, messages, touched, stamp};
  }
};

// Consecutive entries that write_group() has written, but that are not durable yet. Pass it to sync().
struct WrittenGroup {
  std::vector<LogId> logs;
  std::uint64_t last_index = 0;
  std::uint64_t bytes = 0;
};

struct ReadMessage {
  std::uint64_t offset = 0;
  std::int64_t created_at = 0;
  MessageFrame frame;  // borrows from ReadBatch::buffers
  // If not 0, this ReadMessage stands for a whole Kafka batch of that many messages: `frame.payload` is the
  // undecoded batch, and the other fields of `frame` are unset.
  std::uint32_t batch_records = 0;
};
struct ReadBatch {
  std::vector<ReadMessage> messages;  // ascending offsets, possibly with gaps
  std::vector<std::shared_ptr<const Bytes>> buffers;
};
struct ReadLimits {
  std::uint64_t end_offset = 0;  // no message at or above this offset is returned
  std::uint32_t messages_max = 0;
  // The limit on the total payload bytes of a read. An empty payload counts as 1 byte. Only the first message
  // may exceed the limit.
  std::uint64_t payload_bytes_max = 0;
  // Applies the byte limit only between appends (the messages of one log record), since an append is always
  // decoded in full.
  bool whole_appends = false;
  // A stored Kafka batch that lies within [batches_from, end_offset) is returned undecoded, and counts as one
  // message. It is returned whole, even if the read asks for an offset in its middle.
  std::uint64_t batches_from = UINT64_MAX;
};

// What the index says about one append: the consecutive messages of a partition that one log record holds.
struct AppendInfo {
  std::uint64_t base_offset = 0;
  std::uint64_t end = 0;  // the offset after the last message
  std::int64_t created_at = 0;
  std::uint32_t count = 0;
  // The size of the append's messages on disk: the record's length without its header and a 16-byte id hash
  // per message. It is too low for a Kafka batch, whose record has no such hashes.
  std::uint32_t stored_bytes = 0;
};
// The transaction id hashes of an append, read from its record.
struct AppendHashes {
  std::uint64_t base_offset = 0;
  std::int64_t created_at = 0;
  Bytes hashes;  // the hashes of the messages' transaction ids, or a Kafka batch's id; see AppendIds
  std::uint32_t raw_bytes = 0;  // size of the encoded messages or the Kafka batch before compression
};

// Counters and gauges for metrics and health warnings.
struct LogStats {
  std::uint64_t maps = 0, maps_limit = 0;  // memory-mapped index files, and the limit vm.max_map_count
  // The number of directory files (indexes over many log files), and of sealed files that none of them
  // covers.
  std::uint64_t directories = 0, files_without_directory = 0;
  std::uint64_t indexes_rebuilt = 0;
  std::uint64_t damaged_reads = 0;  // reads that hit a damaged record
  std::uint64_t gaps = 0;           // missing offset ranges skipped by reads
  std::uint64_t scrubbed_bytes = 0, scrub_rounds = 0;
  std::uint64_t files = 0, bytes = 0;  // record files and their total size on disk
  // The number of group commits synced, and the time spent on their syncs, which stays 0 without
  // Options::clock.
  std::uint64_t syncs = 0, sync_us = 0;
};

// A log whose file list changed since the last checkpoint.
struct LogFiles {
  LogId log;
  // The ids of the log's files, ascending, without those waiting to be unlinked. Nullopt means that the
  // checkpoint must no longer list this log.
  std::optional<std::vector<std::uint32_t>> ids;
};

struct Hole;
struct RecordRange;
class LogReclamation;
class ReclamationHost;
struct ReclamationSettings;

// The logs of a node, which are both its write-ahead log and its message store.
//
// Threading: one thread calls write_group(). sync() is called in the order of those writes, and may run on
// another thread during the next write. Reads are thread-safe. Reclamation runs on its own thread.
class QueueLogs {
 public:
  virtual ~QueueLogs() = default;

  // Opens and recovers the logs: truncates everything from the first entry that is not complete in all of its
  // logs, unless the logs prove that the entry had been synced. Creates the directory and its LANES and
  // SHARDS files if absent. Errors: corrupt (the message names the damage; nothing was modified), invalid,
  // full, unavailable.
  static Result<std::unique_ptr<QueueLogs>> open(disk::Disk& disk, ParallelRunner& runner, Options options,
                                                 const DurableState& durable, const AppendsOf& appends_of,
                                                 Logger log);

  virtual const RecoveryReport& recovery() const = 0;
  // Calls `apply` for each entry after the checkpoint, in order. Stops at the first error.
  virtual Status replay(const std::function<Status(const RecoveredEntry&)>& apply) = 0;

  virtual const Layout& layout() const = 0;

  // Writes a group of consecutive entries, with one contiguous write per touched log; an entry's message
  // records precede its own record. On return the group is readable, but not durable until sync(). Full files
  // are rolled first, which syncs all earlier groups. Errors: full, busy (out of descriptors) and invalid
  // (record too large) leave nothing of the group behind; after unavailable the logs accept no more writes
  // and the node must stop.
  virtual Result<WrittenGroup> write_group(std::span<const EntryToWrite> group) = 0;

  // Makes the entries of one write_group() call durable, with one fdatasync per touched log, in parallel. Any
  // error is permanent.
  virtual Status sync(const WrittenGroup& group) = 0;

  // Removes the entries from `first` on, which must be above the last checkpoint. Call it on the thread of
  // write_group(), after every written group was synced. Durable on return; after a crash the logs have
  // the entries below `first` and some prefix of the others. Errors: full and busy (call it again before
  // the next write), unavailable (the logs accept no more writes).
  virtual Status truncate(EntryIndex first) = 0;

  // Reads consecutive entries from `first` up to `last`, as they were written, and stops once their size
  // reaches `bytes_max`. They must be synced and above ReclamationHost::recovery_floor(), up to which entries
  // may have been reclaimed. Thread-safe. Errors: corrupt (an entry is missing or damaged), not_found (the
  // logs end before `first`), busy (out of descriptors), unavailable.
  virtual Result<std::vector<StoredEntry>> read_entries(EntryIndex first, EntryIndex last,
                                                        std::uint64_t bytes_max) = 0;

  // Reads the messages of `pid` from `from_offset`, verifying every record's checksum. Returns an empty batch
  // if there are none within the limits. Errors: corrupt (the first record is damaged; later damage only ends
  // the batch early), unavailable.
  virtual Result<ReadBatch> read(LogId log, Pid pid, std::uint64_t from_offset, const ReadLimits& limits) = 0;

  // These read a log's next message records in file order, from one file; see file_order.h. The scan
  // returns those of all partitions, and the lookup those of the partitions that `next_partitions` lists.
  // Errors: corrupt (lookup only: the oldest wanted record, or the index, is damaged), busy, unavailable.
  virtual Result<FileOrderRead> scan_in_file_order(const FileOrderRequest& request) = 0;
  virtual Result<FileOrderRead> look_up_in_file_order(const FileOrderRequest& request,
                                                      NextPartitions next_partitions) = 0;

  // Returns up to `appends_max` appends of `pid` that end above `from_offset`, in order, including those not
  // yet applied. Reads only indexes. Errors: corrupt, unavailable (an index could not be loaded or rebuilt).
  virtual Result<std::vector<AppendInfo>> locate(LogId log, Pid pid, std::uint64_t from_offset,
                                                 std::size_t appends_max) = 0;
  // Returns the first offset of `pid` in [from_offset, end_offset) created at or after `since_us`, or
  // `end_offset` if there is none. Reads only indexes. Errors: as for locate().
  virtual Result<std::uint64_t> offset_for_timestamp(LogId log, Pid pid, std::uint64_t from_offset,
                                                     std::uint64_t end_offset, std::int64_t since_us) = 0;
  // Returns the transaction id hashes of the log record that contains `offset`, or nullopt if there is none.
  // Reads and verifies the whole record. Errors: corrupt, unavailable.
  virtual Result<std::optional<AppendHashes>> hashes_at(LogId log, Pid pid, std::uint64_t offset) = 0;
  // Returns the size of an append's messages before compression, or `append.stored_bytes` if its record is
  // missing or damaged. Normally reads at most 67 bytes of the record, without its checksum. If those bytes
  // claim more than 16 times the stored size, the whole record is verified, so damage cannot inflate the
  // result further. Errors: unavailable.
  virtual Result<std::uint32_t> raw_bytes_of(LogId log, Pid pid, const AppendInfo& append) = 0;

  // Returns the ascending file ids of every log, without the files that are waiting to be unlinked.
  virtual std::map<LogId, std::vector<std::uint32_t>> files() const = 0;
  // Returns how many ids files() has for the log, without visiting the other logs.
  virtual std::size_t file_count(LogId log) const = 0;
  // Returns whether the log exists. A removed log is recreated by the next write to it.
  virtual bool exists(LogId log) const = 0;

  // Returns the file lists of the logs whose files have changed since the last call, for the next checkpoint
  // to store. Thread-safe.
  virtual std::vector<LogFiles> take_changed_files() = 0;
  virtual bool files_changed() const = 0;
  // Creates the object that frees the logs' disk space (qlog/log_set/reclamation.h). `host` and this
  // object must outlive the result.
  virtual std::unique_ptr<LogReclamation> make_reclamation(ReclamationHost& host,
                                                           ReclamationSettings settings) = 0;

  // Creates the scrub, which re-reads sealed files to detect corruption (qlog/scrub.h). This object
  // must outlive the result.
  virtual std::unique_ptr<LogScrub> make_scrub() = 0;
  // Returns the existing files in which a read or the scrub found damage.
  virtual std::vector<DamagedFile> damaged_files() const = 0;
  // Reads a file and returns its first hole, a range in which committed records are unreadable (see
  // qlog/repair/hole.h). Adds the file to damaged_files() if it has any damage, and otherwise removes it from
  // there. `committed` must be durable on this node. Thread-safe. Errors: as qlog::find_hole().
  virtual Result<std::optional<Hole>> find_hole(LogId log, std::uint32_t file_id, EntryIndex committed) = 0;
  // Reads the records that `log` has of the entries `first_seq` to `last_seq`, so that another replica can
  // repair its copy. See qlog::read_record_range(). Thread-safe.
  virtual Result<RecordRange> read_record_range(LogId log, std::uint64_t first_seq,
                                                std::uint64_t last_seq) = 0;

  virtual std::uint64_t bytes_on_disk() const = 0;
  virtual LogStats stats() const = 0;

  // Stops waiting for file descriptors, now and in later calls, so that the node can shut down. Thread-safe.
  virtual void stop_waiting() = 0;
  // Syncs all logs and truncates their preallocated zeros. Later writes fail.
  virtual Status close() = 0;
};

}  // namespace queen::qlog
