// How the broker reads the messages that retention has removed from the log. The sink implements it.
#pragma once

#include <functional>
#include <span>

#include "base/async/task.h"
#include "base/time_span.h"
#include "query/message.h"

namespace queen::query {

// Identifies the lake table of one queue, and how much of it is committed.
struct LakeSource {
  std::string tenant, queue, sink;
  // The value of the KV row that names the sink's last commit (the commit pointer, docs/formats/bucket.md);
  // empty if there is none.
  std::string pointer;
};

struct LakeRange {
  std::string partition;
  // Only lake records with a timestamp in this span are read. The others were purged or erased, or belong to
  // an earlier partition with the same name.
  TimeSpan times;
  std::uint64_t from = 0, end = 0;  // the offsets to read; `end` is exclusive
  // Limits on the messages that one read of the lake returns. The first message is returned whatever its
  // size.
  std::uint64_t count_max = 10'000, bytes_max = 8 << 20;
  // If set, a span of time that is known to contain all the wanted offsets, which saves searching the lake
  // for them.
  std::optional<TimeSpan> located = {};
  std::int64_t created_at = 0;  // when the partition was created, in µs
};

struct LakeMessages {
  // The offset of the first message that was read from the lake; at most LakeRange::end. It is above the
  // requested LakeRange::from if the earlier messages have expired or, when `from` is 0, were pushed before
  // the sink began to copy the queue.
  std::uint64_t start = 0;
  Messages read = {};  // the messages, decrypted, with consecutive offsets from `start`
};

struct LakeOffset {
  std::uint64_t offset = 0;
  std::int64_t ts_us = 0;
};

// The offsets and times of one partition's records in some adjacent Parquet row groups of the lake.
struct LakeRun {
  std::string partition;
  std::uint64_t first = 0, last = 0;
  TimeSpan times;
};

// A position in a scan of the queue's table in S3: the Parquet row group number `group` of `file`. If `file`
// is empty or has been rewritten since, the position is the row group that holds the records of `partition`
// at `ts_us`.
struct LakePosition {
  std::int64_t ts_us = 0;
  std::string partition = {}, file = {};
  std::size_t group = 0;
  bool operator==(const LakePosition&) const = default;
};

struct LakeStep {
  // What the loaded row groups hold of each partition; empty at the end of the lake.
  std::vector<LakeRun> runs;
  LakePosition next;
};

inline RequestError no_maintained_lake() {
  return {ErrorCode::lake_not_maintained,
          "readBeyondRetention needs a sink that maintains an Iceberg table; set QUEEN_S3_MAINTENANCE=true, "
          "or `maintenance` in the tenant's sink"};
}

// Reads messages from a queue's table in S3. Thread-safe. Tasks end on the reader's thread, at most 30 s
// after they have begun to run. Errors: lake_unavailable (the bucket fails, or an object is damaged),
// lake_range_lost. The text of an error names the offsets, and the object if there is one.
class LakeReader {
 public:
  virtual ~LakeReader() = default;

  // Returns the name of the sink from whose Iceberg table the queue's old messages can be read. Errors:
  // lake_not_maintained, lake_unavailable (the sink is starting).
  virtual RequestResult<std::string> sink_of(const std::string& tenant, const std::string& queue) const = 0;

  // Reads several ranges of offsets from the lake together, file by file, until their payloads total
  // `bytes_max`. A range ends early before a message that cannot be read, and fails if its first message
  // cannot be read.
  virtual Task<std::vector<RequestResult<LakeMessages>>> read(LakeSource source,
                                                              std::vector<LakeRange> ranges,
                                                              std::uint64_t bytes_max) = 0;
  // Returns the offset and time of the partition's first message within `range.times`, or the offset
  // `range.end` if there is none. Ignores `range.from`.
  virtual Task<RequestResult<LakeOffset>> find(LakeSource source, LakeRange range) = 0;

  // Loads a few MiB of Parquet row groups from `position` on into the cache. Returns the offsets that they
  // hold of each partition, and the position after them.
  virtual Task<RequestResult<LakeStep>> scan(LakeSource source, LakePosition position) = 0;
  // visit_newest() calls this for the lake's records within `times`, newest file first. It borrows the
  // messages, and returns a time; records older than that time need not be visited.
  using Visit = std::function<std::int64_t(std::string_view partition, std::span<const Message> messages)>;
  virtual Task<RequestResult<void>> visit_newest(LakeSource source, TimeSpan times, Visit visit) = 0;

  // Returns the metrics of lake reads in Prometheus's text format, for GET /metrics/prometheus.
  virtual std::string metrics_text() const = 0;
};

}  // namespace queen::query
