// The bounds of reads (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::query {

struct Bounds {
  // The most messages in one read of the log. A fetch returns no more than this; other callers read again.
  Bound<std::uint32_t> read_messages{10'000, AtLeast{1}};
  // The most appends that one lookup in the log's index returns. A longer range takes several lookups.
  Bound<std::size_t> located_appends{256, AtLeast{1}};
  // The most appends that one lookup in the log's index returns when the record of each is then read from the
  // disk.
  Bound<std::size_t> read_appends{64, AtLeast{1}};
  // The most appends that a search for a transaction id examines in memory before it releases the store's
  // lock.
  Bound<std::size_t> find_append_rows{256, AtLeast{1}};
  // To recognize a repeated ack of a message whose id is no longer in memory, the log is searched backwards.
  // The first step reads this many messages.
  Bound<std::int64_t> look_back_messages{1'024, AtLeast{1}};
  // The bytes that a message search reads at a time. An append that is larger is read whole.
  Bound<std::uint64_t> search_read_bytes{256 << 10, AtLeast{1}};

  // The bytes of a log file that one step of a read in file order takes, plus the rest of an entry.
  Bound<std::uint64_t> file_order_bytes{256 << 10, AtLeast{1}};
  // The most steps of one read in file order. The read then returns, even if it has found nothing.
  Bound<std::size_t> file_order_steps{64, AtLeast{1}};
  // A read in file order scans a shared log while it has to skip at most this many bytes for each append of
  // the queue. Otherwise it looks the appends up in the index, which costs as much as skipping about 20 KB.
  Bound<std::uint64_t> skipped_bytes{8 << 10, AtLeast{0}};

  // A queue with up to this many partitions is replayed from the lake in any order, because the cache can
  // hold a Parquet row group for each. With more partitions, pops follow the order of the lake's files
  // (replay_order.h).
  Bound<std::int64_t> unordered_partitions{16, AtLeast{1}};
  // A group that replays a queue from the lake reads a few Parquet row groups at a time. When it moves on, it
  // remembers at most this many partitions that still have unread messages in the previous row groups. Any
  // others are read only when a pop asks for them.
  Bound<std::size_t> kept_runs{1'024, AtLeast{1}};
  // One scan for the matches of a filtered group ends after about this many bytes of messages. Another
  // follows.
  Bound<std::uint64_t> filter_scan_bytes{4 << 20, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (read_messages, located_appends, read_appends, find_append_rows, look_back_messages,
                       search_read_bytes, file_order_bytes, file_order_steps, skipped_bytes,
                       unordered_partitions, kept_runs, filter_scan_bytes))

inline constexpr Bounds kDefaultBounds;

}  // namespace queen::query
