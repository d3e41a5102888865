// The interface through which a sink calls the broker for one tenant.
#pragma once

#include <boost/describe/enum.hpp>
#include <boost/describe/enum_to_string.hpp>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/unique_function.h"
#include "machine/model/commands.h"
#include "sink/model/record_list.h"

namespace queen::query {
class ErasureReads;
}

namespace queen::sink {

// Per-entry errors that the engine handles. It retries any other error.
inline constexpr std::string_view kErrorUnknown = "UNKNOWN_TOPIC_OR_PARTITION";
inline constexpr std::string_view kErrorOutOfRange = "OFFSET_OUT_OF_RANGE";
inline constexpr std::string_view kErrorBadCursor = "BAD_CURSOR";

BOOST_DEFINE_FIXED_ENUM_CLASS(CallClass, std::uint8_t, transport, status, body, integrity, precondition,
                              config)
std::string_view name_of(CallClass cls);

struct CallError {
  CallClass cls = CallClass::transport;
  int status = 0;                              // 0 unless `cls` is status
  std::string text;                            // broker errors are truncated to 2,000 bytes
  std::optional<std::int64_t> retry_after_us;  // overrides the backoff, without jitter
  bool retriable = true;
};
// Creates an error. Transport, body and integrity errors are retriable, as are statuses 408, 429 and 5xx.
CallError make_call_error(CallClass cls, int status, std::string text,
                          std::optional<std::int64_t> retry_after_us = std::nullopt);

template <class T>
using CallOutcome = tl::expected<T, CallError>;
template <class T>
using CallDone = UniqueFunction<void(CallOutcome<T>)>;

struct FetchRequest {
  std::string partition;
  std::uint64_t offset = 0;
  std::uint64_t bytes_max = 1ULL << 20;  // 1 B to 8 MiB; the last append is returned whole
};
struct FetchedEntry {
  std::string error;  // empty, or an entry error (kErrorUnknown, kErrorOutOfRange, …)
  RecordList records;
  std::uint64_t high_watermark = 0;  // last offset + 1
  std::uint64_t log_start = 0;
  std::optional<Uuid> id = {};  // the partition incarnation that was read, if known
  // Set if the entry was skipped because earlier entries used up the call's byte limit.
  bool deferred = false;
};
struct FetchResponse {
  std::vector<FetchedEntry> entries;  // one per request, in request order
};

struct ChangedRequest {
  std::optional<std::int64_t> since_us;  // nullopt selects all partitions
  std::string after;                     // cursor from the previous page; empty for the first
  std::uint32_t limit = 1000;            // 1..1000
  bool with_queue_created_at = false;    // costs a scan of the tenant's queues
  std::string tombstones_of_sink = {};   // empty = read no tombstones
  std::string tombstones_after = {};     // key of the last one read
};
struct ChangedRow {
  std::string name;
  std::optional<Uuid> id;  // the partition incarnation, if known
  std::int64_t last_offset = -1;
  std::uint64_t log_start = 0;
  std::int64_t last_write_at = 0;  // µs
  std::int64_t created_at = 0;     // µs; 0 = unknown
};
// Partitions of one queue as they were when they were removed.
struct Tombstone {
  std::string key, queue;
  std::vector<ChangedRow> partitions;  // none if the row is damaged
};
struct ChangedPage {
  std::string error;           // empty, kErrorUnknown or kErrorBadCursor
  std::int64_t safe_time = 0;  // µs; read before the rows, in the same store read
  std::vector<ChangedRow> partitions;
  std::optional<std::string> next;                    // unset on the last page
  std::optional<std::int64_t> queue_created_at = {};  // µs; if requested and the queue exists
  // Only the last page of a pass, or one with kErrorUnknown, has tombstones. They are read after the
  // partitions, so that a partition which is deleted during the pass is not missed.
  std::vector<Tombstone> tombstones = {};
  bool more_tombstones = false;
};

using ErasureChange = std::variant<machine::EraseCommand, machine::ErasureProgressCommand>;
// The part of a BrokerPort that concerns erasures.
class ErasurePort {
 public:
  virtual ~ErasurePort() = default;
  virtual const query::ErasureReads& reads() const = 0;
  virtual void submit(ErasureChange change, CallDone<machine::Nothing> done) = 0;
};

// Thread-safe. Every call returns immediately and calls `done` exactly once, on an unspecified thread. A
// write that returns an error may still have been applied.
class BrokerPort {
 public:
  virtual ~BrokerPort() = default;
  // Reads 1..1024 partitions from this node's applied state. Does not wait for new records.
  virtual void fetch(std::string queue, std::vector<FetchRequest> requests, CallDone<FetchResponse> done) = 0;
  // Returns a page of the partitions written since `since_us`, in creation order, from the applied state.
  virtual void changed(std::string queue, ChangedRequest request, CallDone<ChangedPage> done) = 0;
  // Applies an atomic, linearizable batch and returns one result per operation. A failed `required`
  // precondition sets failed_index and is not an error.
  virtual void kv(std::vector<machine::KvOp> ops, CallDone<machine::KvOutcome> done) = 0;
  // Returns the names of the tenant's queues, omitting the empty name.
  virtual void list_queues(CallDone<std::vector<std::string>> done) = 0;
  // Null for a broker that erases nothing. It lives as long as this port.
  virtual ErasurePort* erasures() { return nullptr; }
  // Returns at once whether the queue has the option readBeyondRetention in the applied state.
  virtual bool reads_beyond_retention(const std::string& /*queue*/) const { return false; }
  // Returns at once how many records the queue has in the bases of a compacted topic, where no fetch of a
  // sink finds them.
  virtual std::uint64_t compacted_records(const std::string& /*queue*/) const { return 0; }
  // Returns at once why the data version of the cluster does not allow decoded values yet; nullopt if it
  // does.
  virtual std::optional<std::string> why_no_decoding() const { return std::nullopt; }
  // Returns at once whether every node can read compressed table metadata.
  virtual bool reads_gzip_metadata() const { return true; }
};

}  // namespace queen::sink
