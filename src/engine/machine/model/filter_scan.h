// What the planner and the broker tell each other about the messages of a filtered consumer group.
//
// The problem. Only a message's content says whether it matches, and the planner reads no messages. Leasing
// first and hiding messages afterwards would not do: a hidden message would keep the lease open, use up rate
// tokens, and could become a dead letter.
//
// The rule. The broker scans first, and the planner claims afterwards:
//
//   1. A pop of the group returns a ScanRequest for each partition that it would lease from.
//   2. The broker tests those messages (query/filter/match_scan.h), and submits the pop with the results.
//   3. The planner moves the cursor to just before the first match, and leases up to a later one:
//
//        offset    7   8 | 9  10 | 11  12  13  14 | 15
//        matches         | no no | yes no  no  yes| no
//                settled | passed|     leased     |
//
// So the first unsettled message of a lease is always a match, and retries, holds and dead letters work as in
// any other group. The lease keeps its bitmap, by which an ack passes the offsets between two matches.
//
// Why it is safe. A result is a fact about messages that have been committed, and names the filter by its
// hash. It is therefore true however late it arrives, and the planner uses it only from the cursor on. A
// message that could not be read ends the result, and is never taken as one that does not match.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>

#include "base/ids.h"
#include "store/schema/matches.h"

namespace queen::machine {

struct ScanRequest {
  Pid pid;
  std::uint64_t filter = 0;       // GroupRow::filter_hash()
  std::int64_t from = 0, to = 0;  // offsets, both inclusive
  std::uint32_t wanted = 1;       // the scan may end after this many matches

  bool operator==(const ScanRequest&) const = default;
};
BOOST_DESCRIBE_STRUCT(ScanRequest, (), (pid, filter, from, to, wanted))

// No message from the offset `from` to just before `matches.first` matches.
struct ScanResult {
  Pid pid;
  std::int64_t from = 0;
  store::Matches matches = {};
  bool unreadable = false;  // the message at `from` could not be read, so the pop leaves the partition alone

  bool covers(std::int64_t offset) const { return from <= offset && offset <= matches.last; }
  bool valid() const { return matches.valid() && from >= 0 && from <= matches.first; }
  bool operator==(const ScanResult&) const = default;
};
BOOST_DESCRIBE_STRUCT(ScanResult, (), (pid, from, matches, unreadable))

inline const ScanResult* find_result(std::span<const ScanResult> results, Pid pid) {
  const auto found = std::ranges::find(results, pid, &ScanResult::pid);
  return found != results.end() ? &*found : nullptr;
}

// The most partitions of one scan.
inline constexpr std::size_t kScanPartitionsMax = 256;

}  // namespace queen::machine
