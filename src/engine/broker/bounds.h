// The broker's bounds (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"
#include "query/bounds.h"

namespace queen::broker {

struct Bounds {
  // Commands in a planning step. The others wait for the next one.
  Bound<std::size_t> batch_commands{4'096, AtLeast{1}};
  // Rows that a planning step reads and writes. It begins no further command.
  Bound<std::uint64_t> batch_work{32'768, AtLeast{1}};
  // Partitions in a slice of a push. The next slice is another command, which may fail alone.
  Bound<std::size_t> push_slice_partitions{2'048, AtLeast{1}};
  // Queues in such a slice. Likewise.
  Bound<std::size_t> push_slice_queues{128, AtLeast{1}};
  // Groups of its partitions in total, unless it has only one partition. Likewise.
  Bound<std::size_t> push_slice_fan_out{12'500, AtLeast{1}};
  // Waiting pops of a group that are woken at a time. Each one that claims messages wakes another.
  Bound<std::size_t> woken_pops{8, AtLeast{1}};

  query::Bounds reads{};
  // Partitions whose history has expired that a pop passes in one round. Another round follows.
  Bound<int> expired_partitions{256, AtLeast{1}};

  // Partitions in a step of retention. Another step follows.
  Bound<std::size_t> retention_partitions{2'048, AtLeast{1}};
  // Appends that such a step removes from one partition. The partition joins the backlog.
  Bound<std::size_t> retention_appends{1'000, AtLeast{1}};
  // Partitions in that backlog. A further one waits for the next round.
  Bound<std::size_t> retention_backlog{8'192, AtLeast{1}};
  // Appends that retention measures in one turn. It then lets other jobs run.
  Bound<std::size_t> retention_turn_appends{4'096, AtLeast{1}};
  // Partitions in a retention command. Another command follows.
  Bound<std::size_t> retention_moves{1'024, AtLeast{1}};
  // Releases of log space that wait for reclamation. With more, it assumes that any record may have died.
  Bound<std::size_t> tracked_releases{16'384, AtLeast{1}};

  // Append rows and partitions in a step of eviction. Another step follows.
  Bound<std::uint32_t> evicted_rows{2'048, AtLeast{1}};
  // The same, while eviction is behind.
  Bound<std::uint32_t> evicted_rows_behind{16'384, AtLeast{1}};
  // Ids that are read for their index under the store's lock, plus the rest of an append. Then it is retaken.
  Bound<std::size_t> indexed_ids{1'024, AtLeast{1}};
  // Files of a run of that index that are open while it is sorted. They are then merged into one.
  Bound<std::size_t> run_parts{16, AtLeast{2}};
  // Entries in a merge of runs, which delays eviction and needs disk space: 1 GiB. Older runs stay apart.
  Bound<std::uint64_t> merged_entries{64 << 20, AtLeast{1}};

  // Dead letters that one scan selects for a redrive, at 16 bytes each. It scans again when they are done.
  Bound<std::size_t> redrive_selection{32'768, AtLeast{1}};
  // Dead letters in a step of a redrive. Another step follows.
  Bound<std::size_t> redrive_step{100, AtLeast{1}};
  // Bytes of timers that fire in a step, unless there is only one. Another step follows.
  Bound<std::uint64_t> timer_fire_bytes{4 << 20, AtLeast{1}};
  // Passes of the log cleaner in progress. Further tenants wait.
  Bound<std::size_t> cleaner_passes{4, AtLeast{1}};
  // Messages that a pass reads at a time, plus the rest of an append. It then reads again.
  Bound<std::uint32_t> cleaner_read_messages{65'536, AtLeast{1}};
  // Rows in a step of the store's scrub, which holds the lock for about 50 µs. Another step follows.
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
