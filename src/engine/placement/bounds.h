// The bounds of placement (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::placement {

struct Bounds {
  // Bytes in one message of the relay. A larger request or response is sent in several pieces.
  Bound<std::size_t> piece_bytes{256 << 10, AtLeast{64}};
  // Bytes after which a link stops sending, at the end of a piece, to let other work run.
  Bound<std::size_t> turn_bytes{1 << 20, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (), (piece_bytes, turn_bytes))

}  // namespace queen::placement
