// Reads a sink's commit pointer for the retention hold (docs/formats/bucket.md).
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "store/schema/rows.h"
#include "store/view.h"

namespace queen::broker {

// tEnd of the commit pointer that the queue's hold names, in µs, cut to the millisecond. Nothing if the queue
// has no hold, or if the KV row is absent, expired or invalid.
std::optional<std::int64_t> sink_end_us(const store::View& view, std::string_view tenant,
                                        std::string_view queue, const store::QueueRow& row,
                                        std::int64_t now_us);

}  // namespace queen::broker
