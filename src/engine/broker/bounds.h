// The broker's bounds (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"
#include "query/bounds.h"

namespace queen::broker {

struct Bounds {
  // The most commands that are planned together, into one log entry. The others wait for the next entry.
  Bound<std::size_t> batch_commands{4'096, AtLeast{1}};
  // Once the planner has read and written this many rows for one log entry, it leaves the remaining commands
  // for the next entry.
  Bound<std::uint64_t> batch_work{32'768, AtLeast{1}};
  // The most partitions in one slice of a push. A large push is split into slices, each of which is a command
  // of its own and may fail alone.
  Bound<std::size_t> push_slice_partitions{2'048, AtLeast{1}};
  // The most queues in one slice (one command) of a large push.
  Bound<std::size_t> push_slice_queues{128, AtLeast{1}};
  // The most consumer groups in one slice (one command) of a large push, summed over its partitions. A slice
  // of one partition may have more.
  Bound<std::size_t> push_slice_fan_out{12'500, AtLeast{1}};
  // The most waiting pops of a group that are woken at a time. Each pop that claims messages wakes another.
  Bound<std::size_t> woken_pops{8, AtLeast{1}};

  query::Bounds reads{};
  // The most partitions whose messages have expired from the lake that a pop skips at once. The pop's next
  // attempt skips more.
  Bound<int> expired_partitions{256, AtLeast{1}};

  // The most partitions that one step of retention visits. Another step follows.
  Bound<std::size_t> retention_partitions{2'048, AtLeast{1}};
  // The most appends that one step of retention removes from a partition. A partition with more to remove
  // joins the retention backlog, to be visited again.
  Bound<std::size_t> retention_appends{1'000, AtLeast{1}};
  // The most partitions that are listed as having more for retention to remove. Further partitions wait for
  // the next scan of all partitions.
  Bound<std::size_t> retention_backlog{8'192, AtLeast{1}};
  // Retention lets other jobs run after it has measured this many appends.
  Bound<std::size_t> retention_turn_appends{4'096, AtLeast{1}};
  // The most partitions in one retention command. Another command follows.
  Bound<std::size_t> retention_moves{1'024, AtLeast{1}};
  // The most releases of log space (deletions of messages) that are remembered until their files are
  // reclaimed. With more, reclamation assumes that any log record may have been deleted.
  Bound<std::size_t> tracked_releases{16'384, AtLeast{1}};

  // The most append rows and partitions in one step of evicting append rows from memory. Another step
  // follows.
  Bound<std::uint32_t> evicted_rows{2'048, AtLeast{1}};
  // The larger limit that replaces `evicted_rows` while the eviction of append rows from memory does not keep
  // up with the pushes.
  Bound<std::uint32_t> evicted_rows_behind{16'384, AtLeast{1}};
  // While the deduplication index collects transaction ids, it releases the store's lock at the end of the
  // first appended batch that brings it to this many ids.
  Bound<std::size_t> indexed_ids{1'024, AtLeast{1}};
  // The most temporary files that are open while a new file of the deduplication index is sorted. At this
  // number they are merged into one.
  Bound<std::size_t> run_parts{16, AtLeast{2}};
  // The most entries in one merge of the deduplication index's files, which is 1 GiB. A merge delays the
  // eviction of rows from memory and needs disk space, so older files stay unmerged.
  Bound<std::uint64_t> merged_entries{64 << 20, AtLeast{1}};

  // The most dead letters that one scan selects for a redrive (redelivery), at 16 bytes each. The redrive
  // scans again when they are done.
  Bound<std::size_t> redrive_selection{32'768, AtLeast{1}};
  // The most dead letters in one step of a redrive (redelivery). Another step follows.
  Bound<std::size_t> redrive_step{100, AtLeast{1}};
  // The most bytes of timers that fire in one step, unless it has only one timer. Another step follows.
  Bound<std::uint64_t> timer_fire_bytes{4 << 20, AtLeast{1}};
  // The most compactions of partitions that the log cleaner has in progress at a time. Further tenants wait.
  Bound<std::size_t> cleaner_passes{4, AtLeast{1}};
  // While the log cleaner compacts a partition, it reads this many messages at a time, plus the rest of their
  // append.
  Bound<std::uint32_t> cleaner_read_messages{65'536, AtLeast{1}};
  // The most rows whose checksums one step of the store's scrub verifies. A step holds the store's lock for
  // about 50 µs.
  Bound<std::uint64_t> scrub_rows{256, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (batch_commands, batch_work, push_slice_partitions, push_slice_queues,
                       push_slice_fan_out, woken_pops, reads, expired_partitions, retention_partitions,
                       retention_appends, retention_backlog, retention_turn_appends, retention_moves,
                       tracked_releases, evicted_rows, evicted_rows_behind, indexed_ids, run_parts,
                       merged_entries, redrive_selection, redrive_step, timer_fire_bytes, cleaner_passes,
                       cleaner_read_messages, scrub_rows))

inline constexpr Bounds kDefaultBounds;

}  // namespace queen::broker
