// Reads a sink's commit pointer for the retention hold (docs/formats/bucket.md).
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "store/schema/rows.h"
#include "store/view.h"

namespace queen::broker {

// Returns tEnd of the commit pointer of the queue's sink, in µs, rounded down to the millisecond. Returns
// nullopt if the queue has no hold, or if the KV row is absent, expired or invalid.
std::optional<std::int64_t> sink_end_us(const store::View& view, std::string_view tenant,
                                        std::string_view queue, const store::QueueRow& row,
                                        std::int64_t now_us);

}  // namespace queen::broker
