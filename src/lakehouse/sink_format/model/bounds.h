// The sink's bounds (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::sink {

struct Bounds {
  // The comment on each of the sink's limits below says what it counts, and what happens when it is reached.

  // The most partitions in one page when the sink lists a queue's changed partitions. Another page has the
  // rest.
  Bound<std::uint32_t> discovery_page{1'000, AtLeast{1}};
  // The decoded bytes of one read of the log, plus the rest of a log entry. Another read has the rest.
  Bound<std::uint64_t> read_bytes{4 << 20, AtLeast{1}};
  // The most gaps in partitions that the sink examines with one fetch. Another fetch has the others.
  Bound<std::size_t> fetch_entries{1'024, AtLeast{1}};
  // Bytes that a fetch reads from one partition, unless one append is larger. Another fetch has the rest.
  Bound<std::uint64_t> fetch_entry_bytes{1 << 20, AtLeast{4'096}};
  // Above this many partitions in a queue, the sink keeps only the offset of each idle one, not its name; see
  // EngineSettings::named_partitions_max.
  Bound<std::size_t> named_partitions{1'024, AtLeast{1}};
  // A computation over at most this many partitions runs directly on the sink's executor. A larger one moves
  // to the threads that encode files, so that it does not block the executor.
  Bound<std::size_t> inline_partitions{10'000, AtLeast{0}};
  // Bytes of a downloaded data object that are decoded before the shared thread is yielded, plus the rest of
  // a record.
  Bound<std::uint64_t> decoded_bytes{2 << 20, AtLeast{1}};
  // Memory for one batch of log records that are looked up in the lake after a restore from a backup, plus
  // one fetch. Another batch follows.
  Bound<std::uint64_t> compared_bytes{64 << 20, AtLeast{1}};

  // The most keys in one page of a listing of the bucket. Another page has the rest.
  Bound<int> listed_keys{1'000, AtLeast{1}};
  // The most KV rows in one page when the nodes that run a sink are counted. Another page has the rest.
  Bound<std::uint32_t> presence_rows{1'000, AtLeast{1}};
  // The most KV rows that one call writes to tell the broker which queues a sink copies. Another call
  // follows.
  Bound<std::size_t> registered_rows{64, AtLeast{1}};
  // The most tombstones (KV rows that describe deleted partitions) that one call deletes. Another call
  // follows.
  Bound<std::size_t> deleted_tombstones{32, AtLeast{1}};
  // The most KV rows that one call reads or deletes, of those that record which offsets left the log before
  // the sink first read a queue. Another call follows.
  Bound<std::uint32_t> early_removals{512, AtLeast{1}};
  // The most new erasures of partitions that the sink records in the bucket at a time. The others follow a
  // second later.
  Bound<std::size_t> recorded_erasures{1'000, AtLeast{1}};
  // The most requests to erase a partition that one pass over a table's files carries out together. Further
  // requests wait until one of those has ended.
  Bound<std::size_t> table_erasures{2'000, AtLeast{1}};

  // The most data files and lost offset ranges in one page of the stored list of live files. Then another
  // page is begun.
  Bound<std::size_t> page_entries{256, AtLeast{1}};
  // Once this many new commits or files are missing from the stored list of the lake's live files, the list
  // is written again, even if maintenance has nothing else to do. Writing it is itself a commit, so a bound
  // of 1 would repeat it for ever.
  Bound<std::size_t> unsummarized_entries{32, AtLeast{2}};
  // The most files that table maintenance removes in one commit. A later commit removes more.
  Bound<std::size_t> removed_files{2'048, AtLeast{2}};
  // The most input files of one merge. Another merge takes the next ones.
  Bound<std::size_t> merged_files{128, AtLeast{2}};
  // How many input files of a merge are opened concurrently. The next ones wait for them.
  Bound<std::size_t> opened_files{8, AtLeast{1}};
  // How many of a table's files each periodic check looks for in the bucket. The next check resumes there.
  Bound<std::size_t> checked_files{32, AtLeast{1}};
  // The most concurrent deletions in the bucket: half of the S3 client's connections, so that uploads have
  // the others.
  Bound<std::size_t> deletes_in_flight{8, AtLeast{1}};

  // The rows of a new file of a latest table. One with half as many again is split.
  Bound<std::uint64_t> latest_file_rows{524'288, AtLeast{1}};
  // The memory for the changes that a refresh sorts at a time, if the memory budget allows that much. Another
  // run has the next ones.
  Bound<std::uint64_t> latest_run_bytes{256 << 20, AtLeast{1}};
  // The changes that are compressed together in such a run, plus the rest of one. Another block follows.
  Bound<std::uint64_t> latest_block_bytes{128 << 10, AtLeast{1}};
  // The files of the history table that one refresh reads, plus those that overlap them in time. The next
  // refresh goes on.
  Bound<std::uint64_t> latest_backlog_bytes{4ULL << 30, AtLeast{1}};

  // The most data files that one round of maintenance adds to the partition index, except that the outputs of
  // one merge stay together. The next round goes on.
  Bound<std::uint64_t> indexed_files{4'096, AtLeast{1}};
  // The most bytes of data files that one round of maintenance adds to the partition index. The next round
  // goes on.
  Bound<std::uint64_t> indexed_bytes{1 << 30, AtLeast{1}};
  // The index that locates partitions in the lake has one entry per partition for each group of consecutive
  // data files (a slice). A new group begins after this many bytes of files.
  Bound<std::uint64_t> slice_bytes{64 << 20, AtLeast{1}};

  // The most Parquet row groups that one call reads when the broker scans the lake. The next call resumes
  // there.
  Bound<std::size_t> scan_groups{32, AtLeast{1}};
  // A scan of the lake by the broker returns once it has collected this many partitions and finished the
  // current Parquet row group. The next call resumes there.
  Bound<std::size_t> scan_runs{16'384, AtLeast{1}};
  // The most bytes that one call decodes when the broker scans the lake, plus the rest of a row group. The
  // next call resumes there.
  Bound<std::uint64_t> scan_bytes{32 << 20, AtLeast{1}};
  // One read from the lake uses at most this many entries of the index that locates partitions in data files,
  // and may therefore return fewer messages than were asked for. The entries are divided among the requested
  // offset ranges, at least one for each.
  Bound<std::size_t> planned_extents{65'536, AtLeast{0}};
  // How many index lookups or row-group downloads one read from the lake runs concurrently. The next ones
  // wait for them.
  Bound<std::size_t> concurrent_lookups{8, AtLeast{1}};
  // How many Parquet row groups one request to the bucket fetches when a read from the lake reads ahead.
  Bound<std::size_t> read_ahead_groups{8, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (discovery_page, read_bytes, fetch_entries, fetch_entry_bytes, named_partitions,
                       inline_partitions, decoded_bytes, compared_bytes, listed_keys, presence_rows,
                       registered_rows, deleted_tombstones, early_removals, recorded_erasures, table_erasures,
                       page_entries, unsummarized_entries, removed_files, merged_files, opened_files,
                       checked_files, deletes_in_flight, latest_file_rows, latest_run_bytes,
                       latest_block_bytes, latest_backlog_bytes, indexed_files, indexed_bytes, slice_bytes,
                       scan_groups, scan_runs, scan_bytes, planned_extents, concurrent_lookups,
                       read_ahead_groups))

inline constexpr Bounds kDefaultBounds;

}  // namespace queen::sink
