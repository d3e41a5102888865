// The store's bounds (see base/bound.h). Nodes need not agree on them, because they change no row.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::store {

struct Bounds {
  // Rows that a reader's scan visits under the lock. It then lets apply in, and resumes.
  Bound<std::size_t> scan_rows{1'024, AtLeast{1}};
  // Partitions that it visits under the lock. Likewise.
  Bound<std::size_t> scan_partitions{256, AtLeast{1}};
  // Rows that are copied into a delta under the lock, for about 100 µs. The lock is then taken again.
  Bound<std::size_t> delta_rows{256, AtLeast{1}};
  // Visits with which a write builds indexes; see View::index_step(). Steps between entries do the rest.
  Bound<std::size_t> index_step{8'192, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (), (scan_rows, scan_partitions, delta_rows, index_step))

}  // namespace queen::store
