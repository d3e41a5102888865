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

// Identifies a log file, or the saved copy of the bytes that a recovery truncated from one.
struct TailFile {
  std::uint64_t cut = 0;  // number of the saved copy of truncated bytes; 0 = a file of the logs themselves
  LogId log;
  // The id of the log file. 0 names the record, saved with a copy of truncated bytes, that has the index and
  // term of the last entry kept.
  std::uint32_t id = 0;
  auto operator<=>(const TailFile&) const = default;
};
BOOST_DESCRIBE_STRUCT(TailFile, (), (cut, log, id))

struct TailCursor {
  TailFile file;
  std::uint64_t position = 0;  // the byte at which to continue reading; 0 = the file's first record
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
  // The last entry index to read from the logs. It does not limit the saved copies of truncated bytes.
  std::uint64_t last_seq = 0;
  TailCursor from = {};
  // Only records that end with this secret value (Stamp::marker) are returned. The record that names the last
  // entry kept by a recovery needs none.
  std::uint64_t marker = 0;
};
BOOST_DESCRIBE_STRUCT(TailQuery, (), (first_seq, last_seq, from, marker))

// The directory of the logs, and the directory with the copies of the bytes that recoveries have truncated.
struct TailDirectories {
  disk::Disk& disk;
  std::string logs, cuts;
};

// Reads the intact records that `query` wants, from the logs and from the saved copies of truncated bytes, in
// the order of TailFile. Returns at most `page_bytes`, plus the rest of the last record. It needs no open
// logs, and skips damage, which includes whatever the disk repeatedly fails to read. Blocks. Errors:
// unavailable (the process lacks resources, or the whole disk has failed).
Result<TailPage> read_tail(const TailDirectories& directories, const TailQuery& query,
                           std::size_t page_bytes);

}  // namespace queen::qlog
