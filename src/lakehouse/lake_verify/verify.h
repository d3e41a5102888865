// Checks that a bucket holds each committed record of a queue once, and nothing else.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/result.h"
#include "lake_reader/bucket.h"
#include "lake_verify/broker_log.h"
#include "lake_verify/findings.h"
#include "lake_verify/latest_check.h"
#include "lake_verify/table_check.h"
#include "sink_format/layout.h"

namespace queen::lake_tools {

struct LakeVerifyOptions {
  std::string sink;                  // sink name
  std::optional<sink::Align> align;  // unset: accept any alignment
  BrokerLog* log = nullptr;          // to compare with; may be null
  std::string bucket = {};           // its name, for the locations in the Iceberg table
  std::int64_t from = INT64_MIN;     // µs; windows and files that end before it are not read
};

struct LakeReport {
  sink::LakePath path;
  LakeFindings findings;
  std::uint64_t windows = 0, objects = 0, records = 0, bytes = 0, lost = 0;
  std::optional<std::int64_t> begin, end;  // time range of all windows, µs
  bool with_broker = false;
  std::uint64_t compared = 0;           // records that the broker's log still has
  std::uint64_t windows_committed = 0;  // the commit pointer's k; 0 without a broker
  std::uint64_t counted_lost = 0;       // by the sink, also if no manifest names them yet
  std::uint64_t skipped = 0;            // older than the lake, or compacted before it began
  std::optional<TableSummary> table;
  std::optional<LatestSummary> latest;
};

// Verifies the Iceberg table, if there is one, and then the windows in order, up to the commit pointer or,
// without a broker, the last one. The latest table comes last. Holds one object, a position per partition and
// an entry per key of that table in memory. Errors: unavailable (bucket or broker), not_found (unknown queue
// or empty lake), corrupt (malformed broker response).
Result<LakeReport> verify_lake(LakeBucket& bucket, const LakeVerifyOptions& options);

}  // namespace queen::lake_tools
