// Loads the rows that a command is likely to read into the processor's cache. No outcome depends on it.
#pragma once

#include "machine/plan/cycle.h"

namespace queen::machine::detail {

// Prefetches the partitions of a pop or an ack.
void prefetch_for(const Command& command, const Cycle& cycle);

// Call this before planning each batch of a push, with the batch's index as `next`. A push may have more
// partitions than the cache holds, so every kPrefetchedMax-th call prefetches for that many batches.
void prefetch_ahead(const Cycle& cycle, std::string_view tenant, const PushCommand& push, std::size_t next);

}  // namespace queen::machine::detail
