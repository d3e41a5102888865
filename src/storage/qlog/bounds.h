// The bounds of the queue logs (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::qlog {

struct Bounds {
  // How many index records a read copies while it holds the log's mutex. It takes the mutex again for more.
  Bound<std::size_t> read_records{32, AtLeast{1}};
  // How many index records a lookup copies while it holds the log's mutex.
  Bound<std::size_t> lookup_records{256, AtLeast{1}};
  // How many bytes of records one response to a repair request holds, plus the rest of the last entry. The
  // replica that is being repaired then asks for the next page.
  Bound<std::size_t> repair_page_bytes{4 << 20, AtLeast{1}};

  // How many files one call of idle_pass() seals plus how many empty logs it removes. The next call resumes
  // where the previous one stopped.
  Bound<std::uint32_t> idle_steps{64, AtLeast{1}};

  // A reclaim pass, which frees the space of expired records, runs once a second. The minimums of the next
  // three bounds let it keep up with a slow writer.
  //
  // How many logs a reclaim pass visits; most have no sealed file. The next pass resumes where it stopped.
  Bound<std::size_t> reclaim_logs{256, AtLeast{4}};
  // How many log files one pass of space reclamation examines, and how many it unlinks.
  Bound<std::uint32_t> reclaim_files{256, AtLeast{16}};
  // How many partitions one pass of space reclamation looks up in the store, to learn which records of a file
  // have expired. The next pass resumes the scan of the file.
  Bound<std::uint64_t> reclaim_lookups{262'144, AtLeast{16}};
  // How many partitions reclamation looks up in one call of ReclamationHost::look_up(). The call holds a lock
  // that delays the applying of entries.
  Bound<std::uint64_t> reclaim_lookups_at_once{256, AtLeast{1}};

  // How many logs one call of DirectoryBuilder::pass() checks for files that need a second-level index. The
  // next call resumes where the previous one stopped.
  Bound<std::size_t> directory_logs{256, AtLeast{1}};
  // How many consecutive sealed files must accumulate before a directory file (an index over many files) is
  // built for them. Until then, a lookup searches them one by one.
  Bound<std::size_t> uncovered_files{16, AtLeast{2}};
  // How many sealed files a new directory file (an index over many files) may cover beyond `uncovered_files`.
  // The rest wait for the next build.
  Bound<std::size_t> directory_extra_files{48, AtLeast{0}};
  // How many rows of older directory files (indexes over many log files) may be merged into a new one. Older
  // directory files that do not fit stay separate.
  Bound<std::uint64_t> directory_merged_rows{8'000'000, AtLeast{0}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (read_records, lookup_records, repair_page_bytes, idle_steps, reclaim_logs,
                       reclaim_files, reclaim_lookups, reclaim_lookups_at_once, directory_logs,
                       uncovered_files, directory_extra_files, directory_merged_rows))

}  // namespace queen::qlog
