// The bounds of the queue logs (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::qlog {

struct Bounds {
  // How many index records a read copies while it holds the log's mutex. It takes the mutex again for more.
  Bound<std::size_t> read_records{32, AtLeast{1}};
  // How many index records QueueLogs::locate() copies while it holds the log's mutex.
  Bound<std::size_t> lookup_records{256, AtLeast{1}};
  // How many bytes of records one response to a repair request holds, plus the rest of the last entry. The
  // replica that is being repaired then asks for the next page.
  Bound<std::size_t> repair_page_bytes{4 << 20, AtLeast{1}};

  // How many files an idle pass seals and logs it removes, in total. The next pass resumes where it stopped.
  Bound<std::uint32_t> idle_steps{64, AtLeast{1}};

  // A reclaim pass runs once a second. The minimums of the next three bounds let it keep up with a slow
  // writer.
  //
  // How many logs a reclaim pass visits; most have no sealed file. The next pass resumes where it stopped.
  Bound<std::size_t> reclaim_logs{4'096, AtLeast{4}};
  // How many files a reclaim pass examines, and how many it unlinks.
  Bound<std::uint32_t> reclaim_files{256, AtLeast{16}};
  // How many partitions a reclaim pass looks up in the store. The next pass resumes the scan of the file.
  Bound<std::uint64_t> reclaim_lookups{262'144, AtLeast{16}};
  // How many partitions one call of ReclamationHost::look_up() gets. The call holds a lock that blocks apply.
  Bound<std::uint64_t> reclaim_lookups_at_once{256, AtLeast{1}};

  // How many logs a pass of the DirectoryBuilder visits. The next pass resumes where it stopped.
  Bound<std::size_t> directory_logs{4'096, AtLeast{1}};
  // How many consecutive sealed files get a directory file. A lookup searches fewer files one by one.
  Bound<std::size_t> uncovered_files{16, AtLeast{2}};
  // How many uncovered files a new directory file may take beyond `uncovered_files`. The rest wait for the
  // next build.
  Bound<std::size_t> directory_extra_files{48, AtLeast{0}};
  // How many rows of older directory files a build merges into the new one. Those that do not fit stay
  // separate.
  Bound<std::uint64_t> directory_merged_rows{8'000'000, AtLeast{0}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (read_records, lookup_records, repair_page_bytes, idle_steps, reclaim_logs,
                       reclaim_files, reclaim_lookups, reclaim_lookups_at_once, directory_logs,
                       uncovered_files, directory_extra_files, directory_merged_rows))

}  // namespace queen::qlog
