// The store's bounds (see base/bound.h). Nodes need not agree on them, because they change no row.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::store {

struct Bounds {
  // How many rows a reader's scan visits while it holds the store's lock. It then releases the lock, so that
  // apply can run, and resumes.
  Bound<std::size_t> scan_rows{1'024, AtLeast{1}};
  // How many partitions a reader's scan visits before it releases the lock in the same way.
  Bound<std::size_t> scan_partitions{256, AtLeast{1}};
  // How many rows are copied into a delta each time the store's lock is taken, which holds it for about 100
  // µs.
  Bound<std::size_t> delta_rows{256, AtLeast{1}};
  // How many pairs of a partition and a group one write visits to build ready sets or backlog counters (see
  // View::index_step()). The rest is done in steps between entries.
  Bound<std::size_t> index_step{8'192, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (), (scan_rows, scan_partitions, delta_rows, index_step))

}  // namespace queen::store
