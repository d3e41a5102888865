// Compares the records of a lake with those that the broker's log still holds.
// Records that expired or belong to an earlier incarnation of a partition are skipped.
//
// Completeness is judged by the offsets of the rows that the log has too. The other rows prove nothing: after
// a restore or a deletion, the same offsets hold different records.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "lake/record_reader.h"
#include "lake_verify/broker_log.h"
#include "lake_verify/findings.h"

namespace queen::lake_tools {

class LakeComparator {
 public:
  // `partitions` must have been read after the commit pointer. `log` and `findings` must outlive this object.
  LakeComparator(BrokerLog& log, std::map<std::string, LogBounds> partitions,
                 std::vector<sink::AbandonedSpan> abandoned, LakeFindings& findings)
      : log_(log), bounds_(std::move(partitions)), abandoned_(std::move(abandoned)), findings_(findings) {}

  // Call for each lake record in object order. Errors: as BrokerLog.
  Status add_record(std::uint64_t k, const lake::ReadRecord& record);

  // Checks that the offsets [from, to], which a manifest declares lost, are gone from the log.
  Status check_lost_range(std::uint64_t k, const lake::ReadRecord& record, std::uint64_t from,
                          std::uint64_t to);

  // Whether the log has a record at `offset` or above that is older than `ts`.
  Result<bool> reached_before(const std::string& partition, std::uint64_t offset, std::int64_t ts);

  // Discards unmatched records, because they belong to an earlier incarnation.
  void recreated(const std::string& partition) { unmatched_.erase(partition); }

  // Reports log records with timestamps in [begin, end) µs that the lake lacks. Call after the last window.
  Status finish(std::int64_t begin, std::int64_t end);

  std::uint64_t compared() const { return compared_; }
  // The log's records that are older than `begin` of finish(), and not in the lake.
  std::uint64_t older() const { return older_; }

 private:
  struct Unmatched {  // lake records with no counterpart in the log
    std::uint64_t k = 0, first = 0, count = 0;
  };

  struct Mirrored {  // the offsets [first, end) of a partition of the log
    std::uint64_t first = 0, end = 0;
    std::int64_t last_ts = 0;
  };

  Status add_mirrored(const lake::ReadRecord& record);
  Result<const LogBatch*> batch_with(const std::string& partition, std::uint64_t offset);
  void compare(std::uint64_t k, const lake::ReadRecord& record, const LogRecord& stored);
  Status finish_partition(const std::string& partition, LogBounds bounds, std::int64_t begin,
                          std::int64_t end);
  Status missing(const std::string& partition, std::uint64_t from, std::uint64_t to, std::int64_t end);
  Result<std::uint64_t> offset_for_timestamp(const std::string& partition, LogBounds bounds, std::int64_t ts);
  Result<bool> recreated_after(const std::string& partition, std::uint64_t log_start, std::int64_t end);

  BrokerLog& log_;
  std::map<std::string, LogBounds> bounds_;
  const std::vector<sink::AbandonedSpan> abandoned_;
  LakeFindings& findings_;
  std::map<std::string, Mirrored> mirrored_;
  std::map<std::string, Unmatched> unmatched_;
  // The last fetch of each partition. Its records in the next windows are mostly there too.
  std::map<std::string, LogBatch> batches_;
  std::uint64_t batch_bytes_ = 0;
  std::uint64_t compared_ = 0, older_ = 0;
};

}  // namespace queen::lake_tools
