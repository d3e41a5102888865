// Reads messages wherever they are. Callers name offsets and times, and need not know which place has them.
//
//                          first_readable              log_start                  end
//   a compacted topic      | base: offsets have gaps   | log: consecutive offsets |
//   readBeyondRetention    | lake: consecutive offsets | log: consecutive offsets |
//
// In any other queue, first_readable equals log_start. Only fetches and offset_of() read a base.
//
// A read copies these three offsets from the store, and then reads files without the store's lock. Meanwhile
// retention, an erasure or the log cleaner can raise log_start, and reclamation can delete the records below
// it. The files therefore cannot tell what exists: they may still hold removed messages, and they may already
// lack messages that the copied offsets promise. Three rules make up for this.
//
// 1. The store decides what is visible. The log is read only from log_start to `end`, so a read returns no
//    message that was removed before the read began, and none that is written but not yet applied. A base and
//    a lake keep removed records for longer, so their records are filtered: by BaseRow::hides(), and by the
//    span of time that History computes.
// 2. If the log returns an error, nothing, or offsets with a gap, log_start is read again. Records are
//    deleted only after log_start has passed them, so the new value tells a removal from damage.
// 3. A message that may be in the log is looked for there first, and in the base or the lake afterwards.
//    Messages only ever leave the log, and are in their new place by the time that log_start passes them, so
//    a message that moves during a read is found in one place or the other.
//
// For example, a fetch of offset 100 copies log_start = 90. Retention then raises log_start to 150, and the
// log's first record is now at 150. Returning that record would make the consumer skip 50 messages unnoticed.
// By rule 2 the fetch finds that 100 has left the log. It then reads 100 from the lake, or reports
// OFFSET_OUT_OF_RANGE if the queue has no lake. Without rule 3, a search could try the lake just before
// offset 100 left the log, and the log just after, and find the message in neither.
//
// reader.cc reads by partition id, fetch.cc by name, base.cc in a base, and appends.cc a whole queue in file
// order; locate.cc searches for messages.
// See also docs/internals/history.md and docs/internals/compaction.md.
#pragma once

#include <functional>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/async/task.h"
#include "base/function_ref.h"
#include "qlog/queue_logs.h"
#include "query/appends.h"
#include "query/bounds.h"
#include "query/fetch.h"
#include "query/history/history.h"
#include "query/read/payload_decryptor.h"
#include "query/state/partition_stats.h"
#include "store/schema/base_rows.h"
#include "store/store.h"

namespace queen::query {

// Both functions add messages read from the log to `to`, and decompress payloads as needed. append_message()
// borrows the bytes of `read`, whereas append_messages() makes `to` own the bytes of `batch`.
void append_message(Messages& to, const qlog::ReadMessage& read);
void append_messages(Messages& to, qlog::ReadBatch batch);

// Wraps a task that is awaited in a loop. In a build without tail calls, every task that ends without
// suspending would otherwise leave a frame on the stack, and a long loop would overflow it.
template <class T>
auto in_loop(Task<T> task) {
  return completion<T>(
      [held = std::move(task)](Completer<T> done) mutable { start(std::move(held), std::move(done)); });
}

// Says where a message is. Locations are ordered by timestamp, then offset, then partition.
struct MessageLocation {
  std::int64_t timestamp = 0, offset = 0;
  Pid pid;
  // The message's index within the append that wrote it; 0 if it was found in the lake.
  std::uint32_t in_append = 0;
};

struct NewestQuery {
  std::string tenant;
  std::vector<std::string> queues;
  std::optional<std::string> partition;
  TimeSpan times;
  std::size_t count = 1;  // how many of the newest messages to find; at least 1
  // Restricts a search for the newest messages: returns the wanted offsets among `offsets`, in ascending
  // order. If it is not set, all offsets are wanted. It is called on any thread, without the store lock.
  std::function<OffsetRanges(Pid pid, OffsetRange offsets)> filter = {};
};

// Reads messages from the log, from compacted records and from the lake. Thread-safe. Methods lock the store,
// and read the log on the calling thread without that lock. No thread waits for the lake: a task is suspended
// instead, and continues on the thread that its Resume argument chooses. Tasks borrow their arguments, and
// fail with `internal` if the log cannot be read, or with an error of LakeReader.
class Reader {
 public:
  // The arguments must outlive the reader. `cipher` is null on a node without an encryption key. If `history`
  // is null, messages are never read from the lake.
  Reader(const store::SharedStore& store, qlog::QueueLogs& logs,
         const crypto::PayloadCipher* cipher = nullptr, const History* history = nullptr,
         const Bounds& bounds = kDefaultBounds)
      : store_(store), logs_(logs), decryptor_(cipher, store), history_(history), bounds_(bounds) {}

  const store::SharedStore& store() const { return store_; }
  const Bounds& bounds() const { return bounds_; }
  const PayloadDecryptor& decryptor() const { return decryptor_; }

  // read() and fetch() return messages by offset, and offset_of() finds an offset by time;
  // broker::QueryService describes the results. fetch() does not read the lake. read() does, and requires
  // `resume.post` to be set.
  Task<RequestResult<FetchResults>> read(const std::string& tenant, std::span<const FetchEntry> entries,
                                         const FetchLimits& limits, const Resume& resume) const;
  RequestResult<FetchResults> fetch(const std::string& tenant, std::span<const FetchEntry> entries,
                                    const FetchLimits& limits = {}) const;
  Task<RequestResult<OffsetEntryResponse>> offset_of(const std::string& tenant, const OffsetEntry& entry,
                                                     const Resume& resume) const;

  // Makes one read of bounded size from the logs of a queue, and calls `visit` for each append that it finds,
  // in offset order within a partition. It may advance without finding any. After an error the visits are
  // void, and the request can be repeated. Errors: internal, encryption_key_missing.
  RequestResult<AppendsRead> read_appends(const std::string& tenant, AppendsRequest request,
                                          VisitAppend visit) const;

  struct Position {
    std::uint64_t offset = 0;
    // The timestamp of the message at `offset`. Empty at the partition's end, and if the message was not
    // looked up or has just been removed.
    std::optional<std::int64_t> ts_us = {};
  };
  // Returns the first message from the offset `from` on that is not older than `time_us`.
  Task<RequestResult<Position>> first_at_or_after(Pid pid, std::uint64_t from, std::int64_t time_us,
                                                  const Resume& resume) const;

  struct ScanRange {
    std::uint64_t from = 0, end = 0;  // offsets; `end` is exclusive and above `from`
    // Limits the stored payload bytes of one scan; the last append may exceed it.
    std::uint64_t bytes_max = 8 << 20;
  };
  struct Scanned {
    // Where the next scan starts, always above ScanRange::from. The offsets before it were visited, or are
    // removed or damaged.
    std::uint64_t next = 0;
    std::uint64_t unreadable = 0;  // how many offsets the scan skipped because their records are damaged
  };
  // Decompresses and decrypts the payload of the message that a scan is visiting. The result is valid during
  // that visit. Errors: encryption_key_missing.
  using Payload = FunctionRef<RequestResult<BytesView>()>;
  // Receives each message of a scan with its payload still as stored; calling `payload` decodes it. Returns
  // true to continue the scan.
  using Visit = FunctionRef<bool(const Message& message, Payload payload)>;
  // Makes one read of bounded size from the partition's log or lake, and calls `visit` for each message in
  // order.
  Task<RequestResult<Scanned>> scan(Pid pid, ScanRange range, const Resume& resume, Visit visit) const;

  // Returns the locations of the newest messages that match `query`, newest first, and uses 32 bytes for
  // each. It reads no payload from the log, and reads a lake only if the lake's messages could be among the
  // newest.
  Task<RequestResult<std::vector<MessageLocation>>> newest(const NewestQuery& query,
                                                           const Resume& resume) const;
  // Returns the location of the first retained message with `transaction_id`, or else of the first in the
  // lake. Fails with `timeout` once `is_late` returns true.
  Task<RequestResult<std::optional<MessageLocation>>> find(Pid pid, std::string_view transaction_id,
                                                           FunctionRef<bool()> is_late,
                                                           const Resume& resume) const;

  // The methods below read any record that the log still has, even below the partition's start, where records
  // are kept for leases, dead letters and deduplication. They do not decrypt. `queue_id` is
  // Layout::queue_id(). Errors: corrupt, unavailable.

  // Returns the messages `first`..`last`, stopping before a corrupt or missing record, or at about
  // `bytes_max`. The first message may have any size.
  Messages range(Pid pid, std::uint64_t queue_id, std::uint64_t first, std::uint64_t last,
                 std::uint64_t bytes_max) const;
  // Returns the group's redriven messages `first`..`last`, up to about `bytes_max`, from the payload copies
  // stored with them, for when neither the log nor the lake has them. A copy has no trace id or producer, and
  // the time of its failure as its timestamp.
  Messages redriven_copies(Pid pid, std::string_view group, std::uint64_t first, std::uint64_t last,
                           std::uint64_t bytes_max) const;
  // Returns the id of the message at `offset`, or nullopt if it was removed, or is past retention and
  // unreadable.
  Result<std::optional<Uuid>> id_of(Pid pid, std::uint64_t queue_id, std::uint64_t offset) const;
  // Returns the append that contains `offset`, or nullopt if it is missing. Reads only the log's index.
  Result<std::optional<qlog::AppendInfo>> locate_append(Pid pid, std::uint64_t queue_id,
                                                        std::uint64_t offset) const;
  // Returns all messages of the append that contains `offset`, or none if the append is missing or
  // unreadable.
  Messages whole_append(Pid pid, std::uint64_t queue_id, std::uint64_t offset) const;
  // Returns the timestamp of the message at `offset`, or nullopt if it is missing.
  Result<std::optional<std::int64_t>> timestamp(Pid pid, std::uint64_t queue_id, std::int64_t offset) const;
  // Returns the first offset in [from, end) with a timestamp at or after `since_us`, or `end`.
  Result<std::int64_t> first_in_log(Pid pid, std::uint64_t queue_id, std::int64_t from, std::int64_t end,
                                    std::int64_t since_us) const;
  // Returns how many of the offsets `retained` are older than `time_us`, or nullopt if the log cannot tell,
  // because it is unreadable or lacks an append at that point.
  std::optional<std::uint64_t> count_older(Pid pid, std::uint64_t queue_id, OffsetRange retained,
                                           std::int64_t time_us) const;
  // Returns whether the partition exists and retention has not removed `offset` from its log.
  bool retains(Pid pid, std::int64_t offset) const;

 private:
  class AppendsScan;
  class NewestScan;
  // A copy of a partition's start and end offsets, taken from the store so that files can be read without its
  // lock. A variable of this type is usually called `at`.
  struct Offsets {
    Pid pid;
    Uuid id;
    std::uint64_t queue_id = 0;
    // The first offset that can be read (from the lake or compacted records), the first in the log, and the
    // offset after the last message.
    std::uint64_t first_readable = 0, log_start = 0, end = 0;
    // Describes the partition's compacted records, if it has any. Only with_base() sets it.
    std::shared_ptr<const store::BaseRow> base = {};
    // The queue, if these are the offsets that a sink sees (sink_scan.h).
    std::shared_ptr<const store::QueueKey> for_sink = {};
  };
  struct AppendStart {
    std::int64_t base = 0, created_at = 0;
  };

  static std::optional<Offsets> offsets_for_sink(const store::View& view, const store::QueueKey& queue,
                                                 Pid pid);
  static RequestError log_error(const Error& error) { return {ErrorCode::internal, error.what}; }

  // Awaits a read of the lake, and then moves from the lake reader's thread to the thread that `resume`
  // chooses.
  template <class T>
  static Task<RequestResult<T>> from_lake(Task<RequestResult<T>> call, const Resume& resume) {
    if (!resume.post) co_return RequestError{ErrorCode::lake_unavailable, "the read must wait for the lake"};
    auto result = co_await call;
    co_await resume_on(resume);
    co_return result;
  }

  LogId log_of(Pid pid, std::uint64_t queue_id) const {
    return logs_.layout().of_partition(LogId{queue_id}, pid);
  }
  std::optional<PartitionHistory> history_of(Pid pid) const {
    return history_ != nullptr ? history_->of(pid) : std::nullopt;
  }
  static std::optional<Offsets> offsets_in(const store::View& view, std::optional<Pid> pid);
  std::optional<Offsets> offsets_of(Pid pid) const;
  Result<std::optional<qlog::ReadBatch>> read_log(std::optional<Offsets>& at, std::uint64_t from,
                                                  const qlog::ReadLimits& limits) const;

  static std::optional<Offsets> with_base(const store::View& view, std::optional<Offsets> at);
  bool renew(std::optional<Offsets>& at) const;
  Result<Position> earlier_in_base(std::optional<Offsets> at, std::int64_t time_us, Position in_log) const;
  Result<std::optional<qlog::ReadBatch>> read_with_base(std::optional<Offsets>& at, std::uint64_t from,
                                                        qlog::ReadLimits limits) const;

  Result<std::optional<AppendStart>> append_at(Pid pid, std::uint64_t queue_id, std::int64_t offset) const;
  Scanned visit_batch(const std::string& tenant, std::uint64_t from, const qlog::ReadBatch& batch,
                      Visit visit) const;

  static void describe(const std::optional<Offsets>& at, const FetchEntry& entry, FetchEntryResponse& result);
  RequestResult<void> fetch_one(const std::string& tenant, const FetchEntry& entry, std::uint64_t bytes_max,
                                const FetchLimits& limits, std::optional<Offsets> at,
                                FetchEntryResponse& result) const;
  void continue_in_log(const std::string& tenant, FetchEntry entry, FetchEntryResponse& result,
                       std::uint64_t& left) const;
  RequestResult<std::optional<std::int64_t>> find_in_log(const Offsets& at, std::string_view transaction_id,
                                                         FunctionRef<bool()> is_late) const;

  const store::SharedStore& store_;
  qlog::QueueLogs& logs_;
  PayloadDecryptor decryptor_;
  const History* history_;
  const Bounds& bounds_;
};

}  // namespace queen::query
