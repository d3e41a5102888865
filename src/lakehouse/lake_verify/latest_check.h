// Checks a queue's latest table: its objects, and its rows against the history table.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "lake_reader/bucket.h"
#include "lake_verify/broker_log.h"
#include "lake_verify/findings.h"

namespace queen::lake_tools {

// Of the published version.
struct LatestSummary {
  std::string metadata;      // key
  std::int64_t through = 0;  // µs; it is the result of the messages before
  std::uint64_t files = 0, rows = 0, rows_compared = 0;
};

// Reads no message before `from`. `log` may be null. Keeps one object and one entry per key in memory.
// Returns nullopt if no version is published, or its state is unreadable. Errors: unavailable, also if the
// table's files are replaced and deleted faster than they can be read; corrupt (a response of the broker).
Result<std::optional<LatestSummary>> check_latest(LakeBucket& bucket, BrokerLog* log, const std::string& sink,
                                                  std::int64_t from, LakeFindings& findings);

}  // namespace queen::lake_tools
