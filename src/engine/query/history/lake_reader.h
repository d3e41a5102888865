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
  // Records outside this span are purged, erased, or of an earlier partition with the same name.
  TimeSpan times;
  std::uint64_t from = 0, end = 0;                        // offsets; `end` is exclusive
  std::uint64_t count_max = 10'000, bytes_max = 8 << 20;  // the first message may have any size
  // If set, the times of a LakeRun that is known to contain all the offsets, which saves searching for them.
  std::optional<TimeSpan> located = {};
  std::int64_t created_at = 0;  // of the partition, in µs
};

struct LakeMessages {
  // The offset of the first message; at most LakeRange::end. It is above LakeRange::from if the earlier
  // messages have expired or, when `from` is 0, were pushed before the sink began to mirror the queue.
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

// Names a row group. If `file` is empty or has been rewritten since, the position is that of the row group
// that holds the records of `partition` at `ts_us`.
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

// Thread-safe. Tasks end on the reader's thread, at most 30 s after they have begun to run. Errors:
// lake_unavailable (the bucket fails, or an object is damaged), lake_range_lost. The text of an error names
// the offsets, and the object if there is one.
class LakeReader {
 public:
  virtual ~LakeReader() = default;

  // Returns the name of the sink whose table can serve the queue. Errors: lake_not_maintained,
  // lake_unavailable (the sink is starting).
  virtual RequestResult<std::string> sink_of(const std::string& tenant, const std::string& queue) const = 0;

  // Reads the ranges together, file by file, until their payloads total `bytes_max`. A range ends early
  // before a message that cannot be read, and fails if its first message cannot be read.
  virtual Task<std::vector<RequestResult<LakeMessages>>> read(LakeSource source,
                                                              std::vector<LakeRange> ranges,
                                                              std::uint64_t bytes_max) = 0;
  // Returns the first message within `range.times`, or the offset `range.end`. Ignores `range.from`.
  virtual Task<RequestResult<LakeOffset>> find(LakeSource source, LakeRange range) = 0;

  // Loads a few MiB of row groups from `position` on into the cache, and returns what they hold.
  virtual Task<RequestResult<LakeStep>> scan(LakeSource source, LakePosition position) = 0;
  // Visits the records within `times`, newest file first. `visit` borrows the messages, and returns a time;
  // records older than that time need not be visited.
  using Visit = std::function<std::int64_t(std::string_view partition, std::span<const Message> messages)>;
  virtual Task<RequestResult<void>> visit_newest(LakeSource source, TimeSpan times, Visit visit) = 0;

  // For GET /metrics/prometheus.
  virtual std::string metrics_text() const = 0;
};

}  // namespace queen::query
