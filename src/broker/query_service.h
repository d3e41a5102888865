// The broker's interface for reading messages and state without a lease.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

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
};
struct FetchEntryResponse {
  std::string error;  // "", UNKNOWN_TOPIC_OR_PARTITION, OFFSET_OUT_OF_RANGE
  Messages messages;
  std::uint64_t high_watermark = 0, log_start = 0;
  std::optional<Uuid> partition_id = {};  // empty if the partition does not exist
  // For History::fetch(). The first two are set if the queue is read beyond retention.
  std::optional<std::uint64_t> first_readable = {};  // no lower offset can be read
  bool in_lake = false;  // the offset is out of the log's range, but not below that
  std::optional<RequestError> lake_error = {};
};

struct OffsetEntry {
  std::string queue, partition;
  std::int64_t since_us = 0;
};
struct OffsetEntryResponse {
  std::string error;  // "", UNKNOWN_TOPIC_OR_PARTITION
  // The offset and timestamp of the first message at or after since_us; empty if there is none.
  std::optional<std::uint64_t> offset;
  std::int64_t ts_us = 0;
  std::uint64_t high_watermark = 0, log_start = 0;
  bool in_lake = false;  // History::offsets() may find an earlier message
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

  // Messages by offset, and offsets by time. Both block on the disk: call them through post(). Errors:
  // internal (the log cannot be read).
  virtual RequestResult<std::vector<FetchEntryResponse>> fetch(const std::string& tenant,
                                                               std::span<const FetchEntry> entries) = 0;
  virtual RequestResult<std::vector<OffsetEntryResponse>> offsets(const std::string& tenant,
                                                                  std::span<const OffsetEntry> entries) = 0;
  // Continues both in the lake. It is not null if a result is `in_lake`.
  virtual History* history() { return nullptr; }
  // Partitions that were written since a given time, a page per entry. Reads memory only.
  virtual ChangedResponse changed(const std::string& tenant, std::span<const ChangedEntry> entries) = 0;
  // KV rows, timers, streams, switches and quotas.
  virtual const StateReads& state() const = 0;

  // Calls `wake` once, on any thread, after the next append to one of `queues`, unless cancelled first.
  using WaitId = std::uint64_t;
  virtual WaitId on_append(const std::string& tenant, std::vector<std::string> queues,
                           UniqueFunction<void()> wake) = 0;
  // The same for the partitions of `entries`. An append to another one may also cause the call.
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
