// The broker's interface for reading messages and state without a lease.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/response_budget.h"
#include "broker/response.h"

namespace queen::broker {

class History;
class StateReads;

struct FetchEntry {
  std::string queue, partition;
  std::uint64_t offset = 0;
  std::uint64_t bytes_max = 1ULL << 20;  // 1..8 MiB
  bool whole_appends = false;            // do not split the append that reaches `bytes_max`
  bool bounds_only = false;              // no message is read
  // Batches that were stored as they arrived are not decoded, unless some of their messages are removed. The
  // first may begin before `offset`. See Message::batch_records.
  bool stored_batches = false;
};
struct FetchEntryResponse {
  // "", UNKNOWN_TOPIC_OR_PARTITION, OFFSET_OUT_OF_RANGE, ENCRYPTION_KEY_MISSING, LAKE_UNAVAILABLE or
  // LAKE_RANGE_LOST. The last two have a `detail`.
  std::string error;
  Messages messages;
  std::uint64_t high_watermark = 0, log_start = 0;
  std::uint64_t first_readable = 0;       // no lower offset can be read; the next ones may have expired too
  std::optional<Uuid> partition_id = {};  // empty if the partition does not exist
  std::string detail = {};
  bool compacted = false;  // it has a base from `first_readable` to `log_start`, where offsets have gaps

  // An empty payload counts as 1.
  std::uint64_t payload_bytes() const {
    std::uint64_t bytes = 0;
    for (const Message& message : messages.messages)
      bytes += std::max<std::size_t>(message.payload.size(), 1);
    return bytes;
  }
  // An estimate of its size as JSON.
  std::uint64_t rendered_bytes() const { return 160 + 100 * messages.messages.size() + messages.bytes(); }
};
using FetchResults = std::vector<FetchEntryResponse>;

// Of all entries of a fetch together.
struct FetchLimits {
  // Of payloads. Once it is spent, each entry returns only its first message, or none if the limit is strict.
  std::uint64_t bytes_max = UINT64_MAX;
  bool strict = false;
  std::uint64_t response_bytes_max =
      UINT64_MAX;                    // of rendered_bytes(); once it is spent, entries return nothing
  bool log_only = false;             // reads neither the lake nor the base of a compacted partition
  ResponseBudget* budget = nullptr;  // is charged for the messages that wait while the lake is read
  // If set, the remaining entries return nothing once the reads have used kCpuUsMax of its processor time.
  // Few bytes can take long to read, if they are parts of large appends.
  Clock* clock = nullptr;
  static constexpr std::int64_t kCpuUsMax = 500'000;
};

struct OffsetEntry {
  std::string queue, partition;
  std::int64_t since_us = 0;
  bool start_only = false;  // only `log_start` is needed; `since_us` must be 0
};
struct OffsetEntryResponse {
  std::string error;  // "", UNKNOWN_TOPIC_OR_PARTITION
  // The offset and timestamp of the first message at or after since_us; empty if there is none.
  std::optional<std::uint64_t> offset;
  std::int64_t ts_us = 0;
  // With readBeyondRetention, `log_start` is 0 unless `since_us` precedes the history.
  std::uint64_t high_watermark = 0, log_start = 0;
};

struct ChangedEntry {
  std::string queue;
  std::optional<std::int64_t> since_us;
  std::string after;  // opaque cursor, empty = from the start
  std::uint32_t limit = 1000;
};
struct ChangedPartition {
  std::string name;
  Uuid id;
  std::int64_t last_offset = -1;
  std::uint64_t log_start = 0;
  std::int64_t last_write_at = 0;
  std::int64_t created_at = 0;
};
struct ChangedEntryResponse {
  std::string error;  // "", UNKNOWN_TOPIC_OR_PARTITION, BAD_CURSOR
  std::vector<ChangedPartition> partitions;
  std::optional<std::string> next;
};
struct ChangedResponse {
  std::int64_t safe_time_us = 0;
  std::vector<ChangedEntryResponse> entries;
};

// Thread-safe. Reads see what this node has applied. Results are in the order of the entries asked for.
class QueryService {
 public:
  virtual ~QueryService() = default;

  // Decrypted messages by offset, and offsets by time, from the lake, the base and the log. They read the
  // disk on the calling thread: call them through post(). If they wait for the lake, they continue there.
  // The arguments are borrowed until the task ends. Errors: internal (the log cannot be read); for read(),
  // encryption_key_missing if all entries are of one queue; lake_unavailable or lake_range_lost, for read()
  // only if every entry has that error.
  virtual Task<RequestResult<FetchResults>> read(const std::string& tenant,
                                                 std::span<const FetchEntry> entries,
                                                 const FetchLimits& limits) = 0;
  virtual Task<RequestResult<std::vector<OffsetEntryResponse>>> offsets(
      const std::string& tenant, std::span<const OffsetEntry> entries) = 0;
  // Like read() without limits, for callers that want only the log, such as the sink. It never waits.
  virtual RequestResult<FetchResults> fetch(const std::string& tenant,
                                            std::span<const FetchEntry> entries) = 0;
  // For attaching and configuring the lake. Null if the node cannot have one.
  virtual History* history() { return nullptr; }
  // Partitions that were written since a given time, a page per entry. Reads memory only.
  virtual ChangedResponse changed(const std::string& tenant, std::span<const ChangedEntry> entries) = 0;
  // KV rows, timers, streams, switches and quotas.
  virtual const StateReads& state() const = 0;

  // Calls `wake` once, on any thread, after the next append to a partition of `entries` or the next change of
  // its queue, unless cancelled first. The partitions need not exist yet.
  using WaitId = std::uint64_t;
  virtual WaitId on_partition_append(const std::string& tenant, std::span<const FetchEntry> entries,
                                     UniqueFunction<void()> wake) = 0;
  virtual void cancel_wait(WaitId id) = 0;

  // Ends once reads include every write that was acknowledged before this call. Errors: as
  // WriteService::submit().
  virtual Task<RequestResult<void>> barrier() = 0;

  // Runs `work` on the reader threads, which pops also use. It may block on the disk.
  virtual void post(UniqueFunction<void()> work) = 0;
};

}  // namespace queen::broker
