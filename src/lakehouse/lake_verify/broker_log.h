// What the verification reads of one queue in a running broker.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "lake_reader/windows.h"
#include "latest_format/documents.h"
#include "sink_format/documents.h"

namespace queen::lake_tools {

struct LogRecord {
  std::uint64_t offset = 0;
  std::string transaction_id;
  std::int64_t ts = 0;  // µs
  std::string payload;  // as in base/message_content.h
};
struct LogBatch {
  std::vector<LogRecord> records;  // in offset order
  std::uint64_t log_start = 0;
};
struct LogBounds {
  std::uint64_t log_start = 0;
  std::int64_t last_offset = -1;
};

// Every call blocks. Errors: unavailable (no response or an error status), not_found (unknown queue), corrupt
// (malformed response).
class BrokerLog {
 public:
  virtual ~BrokerLog() = default;
  // Returns the sink's commit pointer, or nullopt before its first commit.
  virtual Result<std::optional<sink::Committed>> committed(const std::string& sink) = 0;
  // Returns how many records of the queue the sink has ever counted as lost, or as skipped.
  virtual Result<std::uint64_t> counted(const std::string& sink, sink::Loss kind) = 0;
  // Returns the pointer of the queue's latest table, if it has one.
  virtual Result<std::optional<latest::Pointer>> latest_pointer(const std::string& sink) = 0;
  // Returns the queue's running and newest erasures, which the bucket may not have recorded yet.
  virtual Result<LakeErasures> erasures() = 0;
  // Returns the offset bounds of every partition.
  virtual Result<std::map<std::string, LogBounds>> partitions() = 0;
  // Returns about `bytes_max` bytes of records from `offset`, and at least one if any exists. An offset below
  // the log start reads from the start.
  virtual Result<LogBatch> fetch(const std::string& partition, std::uint64_t offset,
                                 std::uint64_t bytes_max) = 0;
};

}  // namespace queen::lake_tools
