// Measures the bytes, queues and partitions of a tenant.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "query/state/state_reads.h"

namespace queen::broker {

using PartitionsByQueue = std::map<std::string, std::set<std::string, std::less<>>, std::less<>>;

struct TenantFootprint {
  std::int64_t bytes = 0;  // the tenant's retained messages before compression, plus the memory of its rows
  // The tenant's queues and partitions, including those that pending timers will create.
  PartitionsByQueue names;
};
enum class NameDetail : std::uint8_t { none, queues, partitions };

// Measures a tenant's bytes and lists its queues and partitions. Scans the tenant's rows, so call it through
// AdminService::post(). The result is not a consistent snapshot. Thread-safe.
TenantFootprint measure_footprint(const query::StateReads& state, const std::string& tenant,
                                  NameDetail detail);

// has_group() and streams_query_source() are thread-safe. The default group, kQueueMode, counts as existing
// if its queue does.
bool has_group(const query::StateReads& state, std::string_view tenant, std::string_view queue,
               std::string_view group);
// Returns the source queue of the streams query with this name, if there is one.
std::optional<std::string> streams_query_source(const query::StateReads& state, std::string_view tenant,
                                                std::string_view name);

}  // namespace queen::broker
