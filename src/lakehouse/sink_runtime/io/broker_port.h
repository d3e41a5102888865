// The interface through which a sink calls the broker for one tenant.
#pragma once

#include <boost/describe/enum.hpp>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/unique_function.h"
#include "machine/commands/commands.h"
#include "machine/model/checked_tables.h"
#include "query/appends.h"
#include "sink_format/model/records.h"

namespace queen::query {
class ErasureReads;
}

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::sink {

// Why a call to the broker has failed. The names appear in the sink's status and logs.
enum class CallFailure : std::uint8_t {
  no_response,   // none came in time
  bad_response,  // it does not fit the request
  unavailable,   // the broker cannot do it now, such as without a leader or with a full disk
  refused,       // the broker will not do it, however often it is asked
  halted,        // this node's replica has stopped, and never writes again
  precondition,  // a KV row, such as the lease, does not have the expected version
  key_missing,   // this node lacks an encryption key, which another node may have
};
BOOST_DESCRIBE_ENUM(CallFailure, no_response, bad_response, unavailable, refused, halted, precondition,
                    key_missing)
std::string_view name_of(CallFailure failure);

struct CallError {
  CallFailure failure = CallFailure::no_response;
  std::string text;  // for people; one from the broker is truncated to 2,000 bytes

  // Returns whether the same call may succeed later on this node.
  bool retriable() const {
    return failure == CallFailure::no_response || failure == CallFailure::bad_response ||
           failure == CallFailure::unavailable;
  }
};

template <class T>
using CallOutcome = std::expected<T, CallError>;
template <class T>
using CallDone = UniqueFunction<void(CallOutcome<T>)>;

// A read of a queue's next records, whatever their partitions. The fields are those of query::AppendsRequest.
struct ReadRequest {
  query::AppendsCursor cursor;
  std::int64_t from_us = INT64_MIN, end_us = 0;
  std::uint64_t bytes_max = 1ULL << 20;
};
struct ReadResponse {
  std::vector<Append> appends;  // those of a partition are in offset order; there may be none
  std::shared_ptr<const RecordBlocks> blocks;
  query::AppendsCursor cursor;  // for the next request
  std::int64_t frontier = 0;    // every retained record that is older has now been returned
};

// A fetch tells which records a partition has from an offset on.
struct FetchRequest {
  std::string partition;
  std::uint64_t offset = 0;
  // How much to read from the partition, 1 B to 8 MiB. The last batch of appended records is returned whole,
  // even beyond that.
  std::uint64_t bytes_max = 1ULL << 20;
  Pid pid = {};  // finds the messages that the log keeps for the sink after the partition has lost its name
};
struct FetchedRecord {
  std::uint64_t offset = 0;
  std::int64_t ts = 0;
};
// What a fetch has found of one partition.
enum class Fetched : std::uint8_t {
  ok,
  no_such_queue,
  out_of_range,  // the offset is below the start of the partition's log, or beyond its end
  unreadable,    // for another reason, which may pass
};
struct FetchedEntry {
  Fetched outcome = Fetched::ok;
  std::string why_unreadable = {};  // for people
  std::vector<FetchedRecord> records;
  std::uint64_t high_watermark = 0;  // the partition's last offset + 1
  std::uint64_t log_start = 0;
  // The id of the partition that was read; unset if there is none of that name.
  std::optional<Uuid> id = {};
  // Set if this partition was not read, because earlier partitions used up the fetch's byte limit.
  bool deferred = false;
};
struct FetchResponse {
  std::vector<FetchedEntry> entries;  // one for each requested partition, in request order
};

struct ChangedRequest {
  std::optional<std::int64_t> since_us;  // list the partitions written since this time; nullopt lists all
  std::string after;                     // cursor from the previous page; empty for the first
  std::uint32_t limit = 1000;            // the most partitions in a page, 1 to 1000
  // Whether to return the queue's creation time.
  bool with_queue_created_at = false;
  // Name of the sink whose tombstones (KV rows that describe deleted partitions) are returned too; empty for
  // none.
  std::string tombstones_of_sink = {};
  // Only tombstones (KV rows that describe deleted partitions) after this key are returned.
  std::string tombstones_after = {};
  // If set, each partition's first offset at or after this time, in µs, is returned too.
  std::optional<std::int64_t> locate_us = {};
};
struct ChangedRow {
  std::string name;
  Uuid id;  // changes if the partition is deleted and recreated
  std::int64_t last_offset = -1;
  std::uint64_t log_start = 0;
  std::int64_t last_write_at = 0;  // log time of the partition's last write, µs
  std::int64_t created_at = 0;     // log time of the partition's creation, µs; 0 if unknown
  Pid pid = {};                    // as unique as `id`, and ascending with creation; 0 in a tombstone
  // The first retained offset that is not older than ChangedRequest::locate_us, or the partition's end. Unset
  // if that was not asked for, or the log cannot tell.
  std::optional<std::uint64_t> located = {};
};
// A KV row in which the broker describes deleted partitions of one queue, as they were at their deletion.
struct Tombstone {
  std::string key, queue;
  std::vector<ChangedRow> partitions;  // the deleted partitions; empty if the KV row is damaged
};
// What a request for changed partitions has found.
enum class Discovered : std::uint8_t { ok, no_such_queue, bad_cursor };
inline constexpr std::string_view kBadCursorText =
    "the broker has refused the cursor of the listing of partitions";
struct ChangedPage {
  Discovered outcome = Discovered::ok;
  // The log time, in µs, before which no new record can appear. It is read before the partitions, in the same
  // view of the store.
  std::int64_t safe_time = 0;
  std::vector<ChangedRow> partitions;
  std::optional<std::string> next;  // cursor for the next page of partitions; unset on the last page
  // In µs. Set only if the request asked for it and the queue exists.
  std::optional<std::int64_t> queue_created_at = {};
  // The KV rows that describe deleted partitions. They come only with the last page of a listing of
  // partitions, or if there is no such queue. They are read after the partitions, so that a
  // partition which is deleted during the listing is not missed.
  std::vector<Tombstone> tombstones = {};
  bool more_tombstones = false;
};

using ErasureChange = std::variant<machine::EraseCommand, machine::ErasureProgressCommand>;
// The calls with which a sink reads the broker's erasures of partitions, repeats them and reports their
// progress.
class ErasurePort {
 public:
  virtual ~ErasurePort() = default;
  virtual const query::ErasureReads& reads() const = 0;
  virtual void submit(ErasureChange change, CallDone<machine::Nothing> done) = 0;
};

// What the broker has applied since the last look. The fields are those of broker::ChangeFeed::Changes.
struct BrokerChanges {
  std::set<std::string> queues = {}, keys = {};
  std::int64_t through_us = 0;
};
using TakeChanges = std::function<BrokerChanges()>;

// The sink's interface to the broker, for one tenant. Thread-safe. Every call returns immediately and calls
// `done` exactly once, on an unspecified thread. A write that returns an error may still have been applied.
class BrokerPort {
 public:
  virtual ~BrokerPort() = default;
  // Reads the queue's next records from this node's log, as query::Reader::read_appends() does. A queue that
  // does not exist has none.
  virtual void read(std::string queue, ReadRequest request, CallDone<ReadResponse> done) = 0;
  // Reads 1..1024 partitions from this node's applied state. Does not wait for new records.
  virtual void fetch(std::string queue, std::vector<FetchRequest> requests, CallDone<FetchResponse> done) = 0;
  // Returns a page of the partitions written since `since_us`, in creation order, from the applied state.
  virtual void changed(std::string queue, ChangedRequest request, CallDone<ChangedPage> done) = 0;
  // Applies an atomic, linearizable batch and returns one result per operation. A failed `required`
  // precondition sets failed_index and is not an error.
  virtual void kv(std::vector<machine::KvOp> ops, CallDone<machine::KvOutcome> done) = 0;
  // Returns the names of the tenant's queues, also of deleted ones whose messages wait for a sink. It omits
  // the empty name, and may repeat one.
  virtual void list_queues(CallDone<std::vector<std::string>> done) = 0;
  // Collects the tenant's changes for as long as the result exists, and calls `on_change`, on any thread, for
  // the first after each look. The result is empty for a broker that must be polled.
  virtual TakeChanges follow_changes(const std::function<void()>& /*on_change*/) { return nullptr; }
  // Returns the interface for erasures of partitions, which lives as long as this object. Null for a broker
  // that erases nothing.
  virtual ErasurePort* erasures() { return nullptr; }
  // Returns at once whether the queue has the option readBeyondRetention in the applied state.
  virtual bool reads_beyond_retention(const std::string& /*queue*/) const { return false; }
  // Returns at once how long the log keeps a message of the queue until `sink` has committed it; 0 if it does
  // not.
  virtual std::int64_t hold_us(const std::string& /*queue*/, const std::string& /*sink*/) const { return 0; }
  // Returns at once whether the lake is to record that the broker encrypts the queue.
  virtual bool encrypts(const std::string& /*queue*/) const { return false; }
  // Returns this node's encryption keys, which live as long as this object; null if it has none.
  virtual const crypto::PayloadCipher* cipher() const { return nullptr; }
  // Returns at once an error that names a key which is in use and which this node lacks, if there is one.
  virtual std::optional<std::string> missing_key() const { return std::nullopt; }
  // Returns, without blocking, how many records of a compacted Kafka topic the log cleaner has moved out of
  // the ordinary log, so that a sink's reads do not find them.
  virtual std::uint64_t compacted_records(const std::string& /*queue*/) const { return 0; }
  // Returns, without blocking, the types that producers have announced for the queue's payloads
  // (lake/announcement.h), from the applied state: at most 1,000 documents, and about 4 MiB.
  virtual std::vector<std::string> announced_types(const std::string& /*queue*/) const { return {}; }
  // Returns, without blocking, what sources have found of the tables that they send to the queue.
  virtual std::vector<machine::CheckedTable> checked_tables(const std::string& /*queue*/) const { return {}; }
  // Returns, without blocking, a row of the sink's KV namespace from the applied state.
  virtual std::optional<machine::KvFound> applied_row(const std::string& /*key*/) const {
    return std::nullopt;
  }
  // Returns, without blocking, whether every node runs this release (machine/model/upgrade.h).
  virtual bool upgrade_complete() const { return true; }
};

}  // namespace queen::sink
