// Offline, read-only verification of the queue logs for `queenctl data`. Runs the checks of recovery, and
// also checks the data that a boot skips.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/finding.h"
#include "base/log.h"
#include "disk/disk.h"
#include "qlog/format/record.h"
#include "qlog/queue_logs.h"

namespace queen::qlog {

// Checks that a message record's payload decompresses, that it holds exactly `count` messages, and that each
// stored hash matches its message's transaction id. Errors: corrupt.
Status check_content(const Record& record);

struct RecordLocation {
  LogId log;
  std::uint32_t file_id = 0;
  std::uint64_t position = 0;
};
std::string record_path(const std::string& directory, const RecordLocation& location);

// Receives every record with a valid checksum, log by log in file order. Called from one thread.
class RecordReader {
 public:
  virtual ~RecordReader() = default;
  virtual void message(const RecordLocation& location, const Record& record) = 0;
  // Checks that the entry decodes. Errors: corrupt.
  virtual Status entry(const RecordLocation& location, const Record& record) = 0;
};

struct VerifyInput {
  disk::Disk& disk;
  std::string directory;  // the directory of the logs, .../qlog
  const DurableState& durable;
  const AppendsOf& appends_of;
  Clock& clock;  // for logging progress every 5 s
  Logger log;
  // The most entry records that verification keeps in memory, to compare an entry's records in different
  // logs. If the logs have more, they are scanned several times.
  std::size_t parts_max = 1'000'000;
};
struct VerifySummary {
  std::optional<Layout> layout;  // how queues map to logs; nullopt if the files that say so are unusable
  std::uint64_t logs = 0, files = 0, bytes = 0, message_records = 0, entries = 0;
  std::uint64_t last_index = 0;  // the last entry that a boot would keep
  std::uint64_t entries_to_replay = 0, entries_truncated = 0;
};

// Verifies the logs offline: the LANES and SHARDS files, file headers, every record and its contents, the
// order of entries, missing files, short logs, the agreement of an entry's records across logs, and all
// indexes. Anything that the next boot removes or repairs is reported as a note. Uses the memory of a boot
// plus `parts_max` entry records. Errors: unavailable.
Result<VerifySummary> verify_logs(const VerifyInput& input, RecordReader& reader, Findings& findings);

// Visits all records and damaged ranges in file order, for `queenctl data dump`. Read-only.
class RecordWalker {
 public:
  virtual ~RecordWalker() = default;
  // Called before the records of each file. `error` is set if the header is damaged.
  virtual void file(const std::string& path, const FileHeader& header, const std::optional<Error>& error) = 0;
  virtual void record(const RecordLocation& location, const Record& record, std::size_t bytes) = 0;
  // Called for a range of `bytes` that contains no valid record.
  virtual void damaged(const RecordLocation& location, std::uint64_t bytes) = 0;
};

// Passes the files and records of `logs`, or of every log if `logs` is empty, to `walker`. Errors: not_found,
// unavailable.
Status walk_logs(disk::Disk& disk, const std::string& directory, const std::vector<LogId>& logs,
                 RecordWalker& walker);

// Returns the mapping of queues to logs that `directory` was created with. Errors: corrupt, unavailable.
Result<Layout> layout_of(disk::Disk& disk, const std::string& directory);

}  // namespace queen::qlog
