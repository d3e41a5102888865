// Reads what is intact of the entries after the checkpoint, from the logs and from the bytes that recovery
// has cut from them, so that a cluster can put those entries together again. See "Tail repair" in
// docs/internals/cluster.md.
#pragma once

#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"
#include "disk/disk.h"
#include "wire/fields.h"

namespace queen::qlog {

// A file of the logs, or the part of one that a cut has removed.
struct TailFile {
  std::uint64_t cut = 0;  // the number of the cut; 0 = a file of the logs themselves
  LogId log;
  std::uint32_t id = 0;  // 0 = the base of the cut: a stub with the index and term of the last entry kept
  auto operator<=>(const TailFile&) const = default;
};
BOOST_DESCRIBE_STRUCT(TailFile, (), (cut, log, id))

struct TailCursor {
  TailFile file;
  std::uint64_t position = 0;  // 0 = the file's first record
};
BOOST_DESCRIBE_STRUCT(TailCursor, (), (file, position))

// Intact records of one file, in order.
struct TailRun {
  TailFile file;
  bool ends_unreadable = false;  // the file ends with unreadable bytes
  Bytes records;
};
BOOST_DESCRIBE_STRUCT(TailRun, (), (file, ends_unreadable, records))

struct TailPage {
  std::vector<TailRun> runs;
  bool more = false;
  TailCursor next = {};  // where the next page begins, if `more` is set
};
BOOST_DESCRIBE_STRUCT(TailPage, (), (runs, more, next))

struct TailQuery {
  std::uint64_t first_seq = 0;
  std::uint64_t last_seq = 0;  // limits the records from the logs, but not those from cuts
  TailCursor from = {};
  std::uint64_t marker = 0;  // the Stamp::marker of the records that are wanted; a base needs none
};
BOOST_DESCRIBE_STRUCT(TailQuery, (), (first_seq, last_seq, from, marker))

// The directories that Options::directory and Options::cut_directory name.
struct TailDirectories {
  disk::Disk& disk;
  std::string logs, cuts;
};

// Returns `page_bytes` of records at most, plus the rest of the last one, in the order of TailFile. It needs
// no open logs, and skips damage, which includes whatever the disk repeatedly fails to read. Blocks. Errors:
// unavailable (the process lacks resources, or the whole disk has failed).
Result<TailPage> read_tail(const TailDirectories& directories, const TailQuery& query,
                           std::size_t page_bytes);

}  // namespace queen::qlog
