// Checks queue counters against the rows that they summarise.
#pragma once

#include <functional>
#include <string_view>

#include "store/view.h"

namespace queen::machine::detail {

// Checks each queue's dead-letter count, retained bytes and last push time, and calls `report` for each
// mismatch. Consumer statistics are computed from cursors and have no counters.
void check_counters(const store::View& view,
                    const std::function<void(BytesView key, std::string_view what)>& report);

}  // namespace queen::machine::detail
