// Tells the offsets that an erasure has removed from the log apart from those that the sink has lost. Used on
// the sink's executor.
#pragma once

#include <cstdint>

#include "sink/context/sink_context.h"

namespace queen::sink {

// Takes the erased offsets out of a range that has left the log, because they are not lost. Returns false if
// none are left.
bool trim_erased(const QueueContext& context, OffsetRange& range);

// An intent with many partitions counts more records than it lists offsets for. Returns an upper bound on how
// many of the unlisted records have been erased.
std::uint64_t unlisted_erased_max(const QueueContext& context, const Intent& intent);

}  // namespace queen::sink
