// Reads messages wherever they are: in this node's log or, for a queue with readBeyondRetention, in its lake.
// Callers name offsets and times, and do not learn which of the two had a message. Fetches and offsets by
// time also cover the base of a compacted partition.
//
// Retention moves a partition's start at any time, and reclamation then removes the records. So the log is
// always read first, and the lake is asked for what has left the log by then. See docs/internals/history.md.
#pragma once

#include <functional>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/async/task.h"
#include "base/function_ref.h"
#include "qlog/queue_logs.h"
#include "query/bounds.h"
#include "query/fetch.h"
#include "query/history/history.h"
#include "query/read/payload_decryptor.h"
#include "query/state/partition_stats.h"
#include "store/schema/base_rows.h"
#include "store/store.h"

namespace queen::query {

// These append to `to`, decompressing payloads as needed. The first borrows the bytes of `read`.
void append_message(Messages& to, const qlog::ReadMessage& read);
void append_messages(Messages& to, qlog::ReadBatch batch);

// Awaits `task` in a loop. Without tail calls, each task that ends without waiting would add to the stack.
template <class T>
auto in_loop(Task<T> task) {
  return completion<T>(
      [held = std::move(task)](Completer<T> done) mutable { start(std::move(held), std::move(done)); });
}

// A message's place and sort key.
struct MessageLocation {
  std::int64_t timestamp = 0, offset = 0;
  Pid pid;
  std::uint32_t in_append = 0;  // index within its append; 0 if the log no longer has that
};

struct NewestQuery {
  std::string tenant;
  std::vector<std::string> queues;
  std::optional<std::string> partition;
  TimeSpan times;
  std::size_t count = 1;  // at least 1
  // Returns the wanted offsets among `offsets`, in ascending order. If it is empty, all are wanted. It is
  // called on any thread, without the store lock.
  std::function<OffsetRanges(Pid pid, OffsetRange offsets)> filter = {};
};

// Thread-safe. Methods lock the store, and read the log on the calling thread without that lock. No
// thread waits for the lake: a task is suspended instead, and continues through its Resume. Tasks borrow
// their arguments. Their errors: internal (the log cannot be read), those of LakeReader.
class Reader {
 public:
  // The arguments outlive it. `cipher` is null on a node without a key. Without `history` there is no lake.
  Reader(const store::SharedStore& store, qlog::QueueLogs& logs,
         const crypto::PayloadCipher* cipher = nullptr, const History* history = nullptr,
         const Bounds& bounds = kDefaultBounds)
      : store_(store), logs_(logs), decryptor_(cipher, store), history_(history), bounds_(bounds) {}

  const store::SharedStore& store() const { return store_; }
  const Bounds& bounds() const { return bounds_; }
  const PayloadDecryptor& decryptor() const { return decryptor_; }

  // See QueryService. The `resume` of read() must have a `post`.
  Task<RequestResult<FetchResults>> read(const std::string& tenant, std::span<const FetchEntry> entries,
                                         const FetchLimits& limits, const Resume& resume) const;
  RequestResult<FetchResults> fetch(const std::string& tenant, std::span<const FetchEntry> entries,
                                    const FetchLimits& limits = {}) const;
  Task<RequestResult<OffsetEntryResponse>> offset_of(const std::string& tenant, const OffsetEntry& entry,
                                                     const Resume& resume) const;

  struct Position {
    std::uint64_t offset = 0;
    std::optional<std::int64_t> ts_us = {};  // empty at the partition's end, or if the message is just gone
  };
  // Returns the first message from the offset `from` on that is not older than `time_us`.
  Task<RequestResult<Position>> first_at_or_after(Pid pid, std::uint64_t from, std::int64_t time_us,
                                                  const Resume& resume) const;

  struct ScanRange {
    std::uint64_t from = 0, end = 0;    // offsets; `end` is exclusive and above `from`
    std::uint64_t bytes_max = 8 << 20;  // of stored payloads; the last append may exceed it
  };
  struct Scanned {
    std::uint64_t next = 0;        // above `from`; the offsets before it are visited, removed or damaged
    std::uint64_t unreadable = 0;  // how many of them are damaged
  };
  // Decompresses and decrypts a payload, which is valid during the visit. Errors: encryption_key_missing.
  using Payload = FunctionRef<RequestResult<BytesView>()>;
  // Gets a message with its payload as it is stored. Returns whether it wants more.
  using Visit = FunctionRef<bool(const Message& message, Payload payload)>;
  // Makes one bounded read, and visits its messages in order.
  Task<RequestResult<Scanned>> scan(Pid pid, ScanRange range, const Resume& resume, Visit visit) const;

  // Returns the newest messages, newest first, and keeps 32 bytes for each. It reads no payload of the log,
  // and asks a lake only if its messages could be among them.
  Task<RequestResult<std::vector<MessageLocation>>> newest(const NewestQuery& query,
                                                           const Resume& resume) const;
  // Returns the first retained message with `transaction_id`, or else the first in the lake. Errors: also
  // timeout, once `is_late` returns true.
  Task<RequestResult<std::optional<MessageLocation>>> find(Pid pid, std::string_view transaction_id,
                                                           FunctionRef<bool()> is_late,
                                                           const Resume& resume) const;

  // The other methods are for records that the log keeps, even below the partition's start: those of leases,
  // dead letters and remembered ids. They do not decrypt. `queue_id` is Layout::queue_id(). Errors: corrupt,
  // unavailable.

  // Returns the messages `first`..`last`, stopping before a corrupt or missing record, or at about
  // `bytes_max`. The first message may have any size.
  Messages range(Pid pid, std::uint64_t queue_id, std::uint64_t first, std::uint64_t last,
                 std::uint64_t bytes_max) const;
  // Like range(), but returns the copies that a group's redriven messages hold, for when neither log nor lake
  // has them. A copy has no trace id or producer, and the time of its failure as its timestamp.
  Messages redriven_copies(Pid pid, std::string_view group, std::uint64_t first, std::uint64_t last,
                           std::uint64_t bytes_max) const;
  // Returns the id of the message at `offset`, or nullopt if it was removed, or is past retention and
  // unreadable.
  Result<std::optional<Uuid>> id_of(Pid pid, std::uint64_t queue_id, std::uint64_t offset) const;
  // Returns the append that contains `offset`, or nullopt if it is missing. Reads only the log's index.
  Result<std::optional<qlog::AppendInfo>> locate_append(Pid pid, std::uint64_t queue_id,
                                                        std::uint64_t offset) const;
  // Returns the messages of that append, or none if it is missing or unreadable.
  Messages whole_append(Pid pid, std::uint64_t queue_id, std::uint64_t offset) const;
  // Returns the timestamp of the message at `offset`, or nullopt if it is missing.
  Result<std::optional<std::int64_t>> timestamp(Pid pid, std::uint64_t queue_id, std::int64_t offset) const;
  // Returns the first offset in [from, end) with a timestamp at or after `since_us`, or `end`.
  Result<std::int64_t> first_in_log(Pid pid, std::uint64_t queue_id, std::int64_t from, std::int64_t end,
                                    std::int64_t since_us) const;
  // Returns whether the partition exists and `offset` is not below its start.
  bool retains(Pid pid, std::int64_t offset) const;

 private:
  class NewestScan;
  struct Offsets {
    Pid pid;
    Uuid id;
    std::uint64_t queue_id = 0;
    std::uint64_t first_readable = 0, log_start = 0, end = 0;  // `end` is exclusive
    std::shared_ptr<const store::BaseRow> base = {};           // only after with_base()
  };
  struct AppendStart {
    std::int64_t base = 0, created_at = 0;
  };

  static RequestError log_error(const Error& error) { return {ErrorCode::internal, error.what}; }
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
