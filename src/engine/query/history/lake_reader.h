// How the broker reads the messages that retention has removed from the log. The sink implements it.
#pragma once

#include <functional>
#include <span>

#include "base/async/task.h"
#include "base/time_span.h"
#include "query/message.h"

namespace queen::query {

// The lake of one queue.
struct LakeSource {
  std::string tenant, queue, sink;
  std::string pointer;  // the sink's commit pointer (docs/formats/bucket.md); empty if there is none
};

struct LakeRange {
  std::string partition;
  TimeSpan times;                   // records of other times are purged, erased, or of another incarnation
  std::uint64_t from = 0, end = 0;  // offsets; `end` is exclusive
  std::uint64_t count_max = 10'000, bytes_max = 8 << 20;  // the first message may have any size
  std::optional<TimeSpan> located = {};                   // of a LakeRun that has all the offsets
  std::int64_t created_at = 0;                            // of the partition, in µs
};

struct LakeMessages {
  // Above `from` if the earlier messages have expired or, for `from` 0, precede the mirroring; at most `end`.
  std::uint64_t start = 0;
  Messages read = {};  // consecutive from `start`, in plaintext
};

struct LakeOffset {
  std::uint64_t offset = 0;
  std::int64_t ts_us = 0;
};

// The records of one partition in some adjacent row groups.
struct LakeRun {
  std::string partition;
  std::uint64_t first = 0, last = 0;
  TimeSpan times;
};

// A row group. Without `file`, or once that is rewritten, it is the one that has `partition` at `ts_us`.
struct LakePosition {
  std::int64_t ts_us = 0;
  std::string partition = {}, file = {};
  std::size_t group = 0;
  bool operator==(const LakePosition&) const = default;
};

struct LakeStep {
  std::vector<LakeRun> runs;  // empty at the end of the lake
  LakePosition next;
};

inline RequestError no_maintained_lake() {
  return {ErrorCode::lake_not_maintained,
          "readBeyondRetention needs a sink that maintains an Iceberg table; set QUEEN_S3_MAINTENANCE=true, "
          "or `maintenance` in the tenant's sink"};
}

// Thread-safe. Tasks end on the reader's thread, within 30 s of their turn. Errors: lake_unavailable (the
// bucket, or a damaged object), lake_range_lost. They name the offsets, and the object if there is one.
class LakeReader {
 public:
  virtual ~LakeReader() = default;

  // Returns the name of the sink whose table can serve the queue. Errors: lake_not_maintained,
  // lake_unavailable (the sink is starting).
  virtual RequestResult<std::string> sink_of(const std::string& tenant, const std::string& queue) const = 0;

  // Reads the ranges together, file by file, until their payloads total `bytes_max`. A range stops before
  // a message that cannot be read, and fails if that is its first.
  virtual Task<std::vector<RequestResult<LakeMessages>>> read(LakeSource source,
                                                              std::vector<LakeRange> ranges,
                                                              std::uint64_t bytes_max) = 0;
  // Returns the first message within `range.times`, or the offset `range.end`. Ignores `range.from`.
  virtual Task<RequestResult<LakeOffset>> find(LakeSource source, LakeRange range) = 0;

  // Loads a few MiB of row groups from `position` on into the cache, and returns what they hold.
  virtual Task<RequestResult<LakeStep>> scan(LakeSource source, LakePosition position) = 0;
  // Visits the records within `times`, newest file first. `visit` borrows the messages, and returns the time
  // before which it wants no more.
  using Visit = std::function<std::int64_t(std::string_view partition, std::span<const Message> messages)>;
  virtual Task<RequestResult<void>> visit_newest(LakeSource source, TimeSpan times, Visit visit) = 0;

  // For GET /metrics/prometheus.
  virtual std::string metrics_text() const = 0;
};

}  // namespace queen::query
