// The KV rows in which the broker tells a sink of removed partitions (docs/formats/bucket.md).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "sink/runtime/calls.h"

namespace queen::sink {

inline constexpr std::uint32_t kTombstonesPerCall = 32;

// Key of the row that asks for the tombstones of one queue, or of all.
std::string mirror_key(std::string_view sink, std::string_view queue);
std::string mirror_all_key(std::string_view sink);

// A damaged row gives a tombstone without queue and partitions.
Tombstone parse_tombstone(std::string key, std::string_view json);

// One call for each queue found, and one more.
Task<CallOutcome<std::vector<std::string>>> queues_with_tombstones(BrokerCalls& calls, std::string sink);

}  // namespace queen::sink
