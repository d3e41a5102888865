// Reads the KV rows in which the broker records deleted partitions and early removals for a sink
// (docs/formats/bucket.md).
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "sink/context/sink_context.h"
#include "sink/model/offset_range.h"

namespace queen::sink {

// Keys of the rows that subscribe a sink to the tombstones of one queue or of all queues.
std::string mirror_key(std::string_view sink, std::string_view queue);
std::string mirror_all_key(std::string_view sink);

// A corrupt row yields a tombstone that has only its key.
Tombstone parse_tombstone(std::string key, std::string_view json);

// Lists the queues that have tombstones. Makes one KV call per queue, plus one.
Task<CallOutcome<std::vector<std::string>>> queues_with_tombstones(BrokerCalls& calls, std::string sink);

// Lowers `mirrored_from` in the ranges of partitions that have lost messages since the mirroring began, at
// `since_us`. Call it after the discovery that found the ranges, and only before the baseline is stored.
Task<std::optional<RunStop>> add_early_removals(QueueContext& context, std::int64_t since_us,
                                                std::span<RemovedRange> removed);

}  // namespace queen::sink
