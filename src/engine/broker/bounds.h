// The broker's bounds (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"
#include "query/bounds.h"

namespace queen::broker {

struct Bounds {
  // The most commands in one planning step. The others wait for the next step.
  Bound<std::size_t> batch_commands{4'096, AtLeast{1}};
  // Once a planning step has read and written this many rows, it begins no further command.
  Bound<std::uint64_t> batch_work{32'768, AtLeast{1}};
  // The most partitions in one slice of a push. Each slice is a command of its own, which may fail alone.
  Bound<std::size_t> push_slice_partitions{2'048, AtLeast{1}};
  // The most queues in one slice of a push.
  Bound<std::size_t> push_slice_queues{128, AtLeast{1}};
  // The most consumer groups in one slice of a push, summed over its partitions. A slice of one partition may
  // have more.
  Bound<std::size_t> push_slice_fan_out{12'500, AtLeast{1}};
  // The most waiting pops of a group that are woken at a time. Each pop that claims messages wakes another.
  Bound<std::size_t> woken_pops{8, AtLeast{1}};

  query::Bounds reads{};
  // The most partitions with expired history that a pop skips in one round. Another round follows.
  Bound<int> expired_partitions{256, AtLeast{1}};

  // The most partitions that one step of retention visits. Another step follows.
  Bound<std::size_t> retention_partitions{2'048, AtLeast{1}};
  // The most appends that one step of retention removes from a partition. A partition with more joins the
  // retention backlog.
  Bound<std::size_t> retention_appends{1'000, AtLeast{1}};
  // The most partitions in the retention backlog. Further partitions wait for the next round.
  Bound<std::size_t> retention_backlog{8'192, AtLeast{1}};
  // Retention lets other jobs run after it has measured this many appends.
  Bound<std::size_t> retention_turn_appends{4'096, AtLeast{1}};
  // The most partitions in one retention command. Another command follows.
  Bound<std::size_t> retention_moves{1'024, AtLeast{1}};
  // The most releases of log space that wait for reclamation. With more, reclamation assumes that any record
  // may have died.
  Bound<std::size_t> tracked_releases{16'384, AtLeast{1}};

  // The most append rows and partitions in one step of eviction. Another step follows.
  Bound<std::uint32_t> evicted_rows{2'048, AtLeast{1}};
  // Replaces `evicted_rows` while eviction does not keep up with the pushes.
  Bound<std::uint32_t> evicted_rows_behind{16'384, AtLeast{1}};
  // The id index releases the store's lock after it has read this many ids and the rest of their append.
  Bound<std::size_t> indexed_ids{1'024, AtLeast{1}};
  // The most temporary files that are open while a run of the id index is sorted. At this number they are
  // merged into one.
  Bound<std::size_t> run_parts{16, AtLeast{2}};
  // The most entries in one merge of the id index's runs, which is 1 GiB. A merge delays eviction and needs
  // disk space, so older runs stay unmerged.
  Bound<std::uint64_t> merged_entries{64 << 20, AtLeast{1}};

  // The most dead letters that one scan selects for a redrive, at 16 bytes each. The redrive scans again when
  // they are done.
  Bound<std::size_t> redrive_selection{32'768, AtLeast{1}};
  // The most dead letters in one step of a redrive. Another step follows.
  Bound<std::size_t> redrive_step{100, AtLeast{1}};
  // The most bytes of timers that fire in one step, unless it has only one timer. Another step follows.
  Bound<std::uint64_t> timer_fire_bytes{4 << 20, AtLeast{1}};
  // The most passes of the log cleaner in progress at a time. Further tenants wait.
  Bound<std::size_t> cleaner_passes{4, AtLeast{1}};
  // A pass of the log cleaner reads this many messages at a time, plus the rest of their append.
  Bound<std::uint32_t> cleaner_read_messages{65'536, AtLeast{1}};
  // The most rows in one step of the store's scrub, which holds the store's lock for about 50 µs.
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
