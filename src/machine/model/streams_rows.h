// Finds a partition's rows in `streams_state`, which is ordered by query first.
#pragma once

#include <cstddef>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "store/view.h"

namespace queen::machine::detail {

// Returns up to `limit` of the partition's keys, in key order. Costs one or two seeks per query.
std::vector<Bytes> streams_state_of(const store::View& view, Pid pid, std::size_t limit);

}  // namespace queen::machine::detail
