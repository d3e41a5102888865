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
  // Recovery saves the bytes that it truncates from the logs in numbered copies. This is the number of the
  // copy, or 0 for a live log file.
  std::uint64_t cut = 0;
  LogId log;
  // The id of the log file. In a saved copy of truncated bytes, 0 stands for an extra record with the index
  // and term of the last entry that the truncation kept.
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
  // The index of the last entry to read from the live logs. The saved copies of bytes that recovery has
  // truncated are read without this limit.
  std::uint64_t last_seq = 0;
  TailCursor from = {};
  // The cluster's secret (Stamp::marker). Only records that end with it are returned, since others may be
  // imitations in a payload. The record in which a recovery notes the last entry that it kept is exempt.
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
