// The requests and results of reads by offset and of searches by time.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/response_budget.h"
#include "query/message.h"

namespace queen::query {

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

}  // namespace queen::query
