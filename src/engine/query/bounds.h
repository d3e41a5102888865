// The bounds of reads (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::query {

struct Bounds {
  // Messages in one read of the log. A fetch returns no more; other readers read again.
  Bound<std::uint32_t> read_messages{10'000, AtLeast{1}};
  // Appends in one lookup in the log's index. Another lookup follows.
  Bound<std::size_t> located_appends{256, AtLeast{1}};
  // The same, if each append is then read from the disk.
  Bound<std::size_t> read_appends{64, AtLeast{1}};
  // Append rows that the search for a transaction id visits under the store's lock. It then takes it again.
  Bound<std::size_t> find_append_rows{256, AtLeast{1}};
  // Evicted messages in the first step of the search for a repeated ack. The search then widens.
  Bound<std::int64_t> look_back_messages{1'024, AtLeast{1}};
  // Bytes that a message search reads at a time, unless one append is larger. It then reads again.
  Bound<std::uint64_t> search_read_bytes{256 << 10, AtLeast{1}};

  // Partitions of a queue whose history is read in any order, because the cache has a row group for each.
  // With more, pops follow the order of the lake's files.
  Bound<std::int64_t> unordered_partitions{16, AtLeast{1}};
  // Unread runs of leased partitions that such a replay keeps for its next step. The others are found again.
  Bound<std::size_t> kept_runs{1'024, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (read_messages, located_appends, read_appends, find_append_rows, look_back_messages,
                       search_read_bytes, unordered_partitions, kept_runs))

inline constexpr Bounds kDefaultBounds;

}  // namespace queen::query
