// The bounds of placement (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::placement {

struct Bounds {
  // Bytes in a piece of a relayed request or response. Another piece follows.
  Bound<std::size_t> piece_bytes{256 << 10, AtLeast{64}};
  // Bytes that a link sends in one turn, plus the rest of a piece. It then lets other work run.
  Bound<std::size_t> turn_bytes{1 << 20, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (), (piece_bytes, turn_bytes))

}  // namespace queen::placement
