// Compares the records of a lake with those that the broker's log still holds.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "base/result.h"
#include "cli/lake/broker_log.h"
#include "cli/lake/findings.h"
#include "cli/lake/positions.h"
#include "lake/record_reader.h"

namespace queen::cli {

// Records that expired or belong to an earlier incarnation of a partition are skipped.
class LakeComparator {
 public:
  // `partitions` must have been read after the commit pointer. `log` and `findings` must outlive this object.
  LakeComparator(BrokerLog& log, std::map<std::string, LogBounds> partitions, LakeFindings& findings)
      : log_(log), bounds_(std::move(partitions)), findings_(findings) {}

  // Call for each lake record in object order. Errors: as BrokerLog.
  Status add_record(std::uint64_t k, const lake::ReadRecord& record);
  // Checks that the offsets [from, to], which a manifest declares lost, are gone from the log.
  Status check_lost_range(std::uint64_t k, const lake::ReadRecord& record, std::uint64_t from,
                          std::uint64_t to);
  // Discards unmatched records, because they belong to an earlier incarnation.
  void recreated(const std::string& partition) { unmatched_.erase(partition); }
  // Reports log records with timestamps in [begin, end) µs that the lake lacks. Call after the last window.
  Status finish(const LakePositions& positions, std::int64_t begin, std::int64_t end);
  std::uint64_t compared() const { return compared_; }

 private:
  struct Unmatched {  // lake records with no counterpart in the log
    std::uint64_t k = 0, first = 0, count = 0;
  };
  const LogRecord* at(std::uint64_t offset) const;
  Status load(const std::string& partition, std::uint64_t offset);
  void compare(std::uint64_t k, const lake::ReadRecord& record, const LogRecord& stored);
  Status finish_partition(const std::string& partition, LogBounds bounds, const PartitionOffsets* seen,
                          std::int64_t begin, std::int64_t end);
  // Reports log records with offsets in [from, to) and timestamps before `end` as missing.
  Status missing(const std::string& partition, std::uint64_t from, std::uint64_t to, std::int64_t end);
  Result<std::uint64_t> offset_for_timestamp(const std::string& partition, LogBounds bounds, std::int64_t ts);
  Result<bool> recreated_after(const std::string& partition, std::uint64_t log_start, std::int64_t end);

  BrokerLog& log_;
  std::map<std::string, LogBounds> bounds_;
  LakeFindings& findings_;
  std::map<std::string, Unmatched> unmatched_;
  std::string loaded_;  // partition of the cached fetch result
  LogBatch batch_;
  std::uint64_t compared_ = 0;
};

}  // namespace queen::cli
