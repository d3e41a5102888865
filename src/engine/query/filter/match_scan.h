// Tests messages against the filter of a consumer group. machine/model/filter_scan.h says what for.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "machine/model/filter_scan.h"
#include "query/filter/filter.h"
#include "query/read/reader.h"

namespace queen::query {

// A scan ends once it has this many matches, or matches in this many partitions.
struct ScanGoal {
  std::uint64_t messages = UINT64_MAX, partitions = UINT64_MAX;
};

struct ScanFailure {
  Pid pid;
  RequestError error;
};

struct Scans {
  // For some of the requests, in their order. A result has at least one offset, or is `unreadable`.
  std::vector<machine::ScanResult> results;
  std::vector<ScanFailure> failures;  // for each result that is `unreadable`
  std::size_t visited = 0;            // the requests that the scan has reached
};

// Returns whether this node's store has the filter and the offsets of the request.
bool can_scan(const store::TypedView& view, std::string_view group, const machine::ScanRequest& request);

// Serves the requests in order, up to about Bounds::filter_scan_bytes, and leaves out those for which
// can_scan() is false. Each read is a step of its own through `resume`. If that is empty, all reads block the
// caller, and the lake is unreadable. The arguments are borrowed until the task ends.
Task<Scans> scan_for_matches(const Reader& reader, std::string_view group,
                             std::span<const machine::ScanRequest> requests, ScanGoal goal,
                             const Resume& resume);

}  // namespace queen::query
