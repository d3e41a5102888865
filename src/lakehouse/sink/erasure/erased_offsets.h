// Tells the offsets that an erasure has removed from the log apart from those that the sink has lost. Used on
// the sink's executor.
#pragma once

#include <cstdint>

#include "sink/context/sink_context.h"

namespace queen::sink {

// Takes the erased offsets out of a range that has left the log, because they are not lost. Returns false if
// none are left.
bool trim_erased(const QueueContext& context, OffsetRange& range);

// The KV row that announces an upload, `intent`, has no room for all offsets if there are many partitions.
// Returns an upper bound on how many of the records that it counts but does not list have been erased since.
std::uint64_t unlisted_erased_max(const QueueContext& context, const Intent& intent);

}  // namespace queen::sink
