// The bounds of the queue logs (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::qlog {

struct Bounds {
  // Index records that a read copies under the log's lock. It then takes the lock again.
  Bound<std::size_t> read_records{32, AtLeast{1}};
  // The same for a lookup.
  Bound<std::size_t> lookup_records{256, AtLeast{1}};
  // Bytes in a page of records for a repair, plus the rest of the last one. The other node asks for the next.
  Bound<std::size_t> repair_page_bytes{4 << 20, AtLeast{1}};

  // Seals and removals of logs in a pass. The next pass resumes there.
  Bound<std::uint32_t> idle_steps{64, AtLeast{1}};

  // A pass of reclaiming runs once a second, so the minimums of the next three keep up with a slow writer.
  // Logs that it visits; most have no sealed file. The next pass resumes there.
  Bound<std::size_t> reclaim_logs{4'096, AtLeast{4}};
  // Files that it examines, and files that it unlinks. Likewise.
  Bound<std::uint32_t> reclaim_files{256, AtLeast{16}};
  // Partitions that it looks up. The next pass resumes the scan of the file.
  Bound<std::uint64_t> reclaim_lookups{262'144, AtLeast{16}};
  // Those in one call of the host, which holds a lock that blocks apply. Another call follows.
  Bound<std::uint64_t> reclaim_lookups_at_once{256, AtLeast{1}};

  // Logs that a pass of building directories visits. The next pass resumes there.
  Bound<std::size_t> directory_logs{4'096, AtLeast{1}};
  // Consecutive sealed files that a lookup searches one by one. With this many, they get a directory.
  Bound<std::size_t> uncovered_files{16, AtLeast{2}};
  // Further files that the same build takes, besides merged directories. The next build takes the others.
  Bound<std::size_t> directory_extra_files{48, AtLeast{0}};
  // Rows of older directories that a build merges. The others stay apart.
  Bound<std::uint64_t> directory_merged_rows{8'000'000, AtLeast{0}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (read_records, lookup_records, repair_page_bytes, idle_steps, reclaim_logs,
                       reclaim_files, reclaim_lookups, reclaim_lookups_at_once, directory_logs,
                       uncovered_files, directory_extra_files, directory_merged_rows))

}  // namespace queen::qlog
