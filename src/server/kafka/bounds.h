// The bounds of the Kafka listener (see base/bound.h).
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::kafka {

struct Bounds {
  // Steps of a request in one turn on a thread. It then waits for another turn.
  Bound<int> turn_steps{256, AtLeast{1}};
  // Bytes of an append to a keyed topic, which a share group decodes for each record. Another one is begun.
  Bound<std::size_t> keyed_append_bytes{32 << 10, AtLeast{1}};
  // Rows of the time index that a search reads under the store's lock. It then takes the lock again.
  Bound<std::size_t> time_index_rows{1'024, AtLeast{1}};
  // Topics that a Metadata request creates. The others get LEADER_NOT_AVAILABLE, and the client asks again.
  Bound<int> created_topics{100, AtLeast{1}};
  // Seeks of a share group that are submitted together. The next ones wait for them.
  Bound<std::size_t> share_seeks{100, AtLeast{1}};
  // Subjects in a page of access rules. Another page is read.
  Bound<std::uint32_t> acl_subjects{4, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (turn_steps, keyed_append_bytes, time_index_rows, created_topics, share_seeks,
                       acl_subjects))

}  // namespace queen::kafka
