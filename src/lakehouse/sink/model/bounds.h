// The sink's bounds (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::sink {

struct Bounds {
  // Each comment says what is counted, and what happens when the bound is reached.

  // Partitions in a page of discovery. Another page is requested.
  Bound<std::uint32_t> discovery_page{1'000, AtLeast{1}};
  // Partitions in a fetch. Another fetch has the others.
  Bound<std::size_t> fetch_entries{1'024, AtLeast{1}};
  // Bytes that a fetch reads from one partition, unless one append is larger. Another fetch has the rest.
  Bound<std::uint64_t> fetch_entry_bytes{1 << 20, AtLeast{4'096}};
  // Partitions that the engine keeps by name; see WindowEngine::limit_named_partitions().
  Bound<std::size_t> named_partitions{1'024, AtLeast{1}};
  // Partitions whose work is done on the sink's executor. With more, it is done on a builder.
  Bound<std::size_t> inline_partitions{10'000, AtLeast{0}};
  // Bytes of a stored window that are decoded in one turn, plus the rest of a record. Another turn follows.
  Bound<std::uint64_t> decoded_bytes{2 << 20, AtLeast{1}};
  // Memory for the records that a continuation looks up together, plus one fetch. Another batch follows.
  Bound<std::uint64_t> compared_bytes{64 << 20, AtLeast{1}};

  // Keys in a page of a listing of the bucket. Another page is requested.
  Bound<int> listed_keys{1'000, AtLeast{1}};
  // Rows in a page of the nodes that run a sink. Another page is read.
  Bound<std::uint32_t> presence_rows{1'000, AtLeast{1}};
  // Rows that one call writes to register a sink. Another call follows.
  Bound<std::size_t> registered_rows{64, AtLeast{1}};
  // Rows of tombstones that one call deletes. Another call follows.
  Bound<std::size_t> deleted_tombstones{32, AtLeast{1}};
  // Partitions whose early removals one call reads or deletes. Another call follows.
  Bound<std::uint32_t> early_removals{512, AtLeast{1}};
  // New erasures that one round records in the bucket. The next round has the others.
  Bound<std::size_t> recorded_erasures{1'000, AtLeast{1}};
  // Erasures that share the scans of a table. A further one waits until one of them has ended.
  Bound<std::size_t> table_erasures{2'000, AtLeast{1}};

  // Files and lost ranges in a page of the inventory. Another page is begun.
  Bound<std::size_t> page_entries{256, AtLeast{1}};
  // New windows or files that the inventory may lack. The inventory is then written, even if no job has
  // changed it. The window that writes it counts as a new one, so with a bound of 1 it would be written for
  // ever.
  Bound<std::size_t> unsummarized_entries{32, AtLeast{2}};
  // Files that a pass of maintenance removes, which bounds its commit. The next pass goes on.
  Bound<std::size_t> removed_files{2'048, AtLeast{2}};
  // Files in a merge. Another merge takes the next ones.
  Bound<std::size_t> merged_files{128, AtLeast{2}};
  // Inputs of a merge that are opened together. The next ones wait for them.
  Bound<std::size_t> opened_files{8, AtLeast{1}};
  // Files whose existence a pass checks. The next pass resumes there.
  Bound<std::size_t> checked_files{32, AtLeast{1}};
  // Deletions in flight: half of a client's connections, so that mirroring has the others. The next waits.
  Bound<std::size_t> deletes_in_flight{8, AtLeast{1}};

  // Files that a pass adds to the partition index, plus the other outputs of a merge. The next pass goes on.
  Bound<std::uint64_t> indexed_files{4'096, AtLeast{1}};
  // Bytes of the files that a pass adds to the partition index. The next pass goes on.
  Bound<std::uint64_t> indexed_bytes{1 << 30, AtLeast{1}};
  // Bytes of files in a slice of the index, within which a partition's extents are joined. Another is begun.
  Bound<std::uint64_t> slice_bytes{64 << 20, AtLeast{1}};

  // Row groups in a step of a scan of the lake. The next step resumes there.
  Bound<std::size_t> scan_groups{32, AtLeast{1}};
  // Partitions that a step of a scan finds, plus the rest of a row group. The next step resumes there.
  Bound<std::size_t> scan_runs{16'384, AtLeast{1}};
  // Bytes that a step of a scan decodes, plus the rest of a row group. The next step resumes there.
  Bound<std::uint64_t> scan_bytes{32 << 20, AtLeast{1}};
  // Extents that a read plans, shared among its ranges; each gets at least one. It returns what those hold.
  Bound<std::size_t> planned_extents{65'536, AtLeast{0}};
  // Lookups and loads that a read runs together. The next ones wait for them.
  Bound<std::size_t> concurrent_lookups{8, AtLeast{1}};
  // Row groups that one request fetches when it reads ahead. Another request fetches the next ones.
  Bound<std::size_t> read_ahead_groups{8, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (discovery_page, fetch_entries, fetch_entry_bytes, named_partitions, inline_partitions,
                       decoded_bytes, compared_bytes, listed_keys, presence_rows, registered_rows,
                       deleted_tombstones, early_removals, recorded_erasures, table_erasures, page_entries,
                       unsummarized_entries, removed_files, merged_files, opened_files, checked_files,
                       deletes_in_flight, indexed_files, indexed_bytes, slice_bytes, scan_groups, scan_runs,
                       scan_bytes, planned_extents, concurrent_lookups, read_ahead_groups))

inline constexpr Bounds kDefaultBounds;

}  // namespace queen::sink
