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
  // How many partitions a reader's scan visits before it releases the store's lock, so that log entries can
  // be applied, and resumes.
  Bound<std::size_t> scan_partitions{256, AtLeast{1}};
  // How many changed rows a checkpoint copies each time it takes the store's lock. The default holds the lock
  // for about 100 µs.
  Bound<std::size_t> delta_rows{256, AtLeast{1}};
  // Limits the work that one write does at once to rebuild the indexes of poppable partitions or to recount a
  // queue's backlog, in (partition, consumer group) pairs visited. The rest is done in steps between log
  // entries; see View::index_step().
  Bound<std::size_t> index_step{8'192, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (), (scan_rows, scan_partitions, delta_rows, index_step))

}  // namespace queen::store
