// Visits all records and damaged ranges in file order, for `queenctl data dump`. Read-only.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "disk/disk.h"
#include "qlog/queue_logs.h"
#include "qlog/verify/verify.h"

namespace queen::qlog {

class RecordWalker {
 public:
  virtual ~RecordWalker() = default;
  // Called before the records of each file. `error` is set if the header is damaged.
  virtual void file(const std::string& path, const FileHeader& header, const std::optional<Error>& error) = 0;
  virtual void record(const RecordLocation& location, const Record& record, std::size_t bytes) = 0;
  // Called for a range of `bytes` that contains no valid record.
  virtual void damaged(const RecordLocation& location, std::uint64_t bytes) = 0;
};

// Visits `logs`, or every log if `logs` is empty. Errors: not_found, unavailable.
Status walk_logs(disk::Disk& disk, const std::string& directory, const std::vector<LogId>& logs,
                 RecordWalker& walker);

// Returns the layout that `directory` was created with. Errors: corrupt, unavailable.
Result<Layout> layout_of(disk::Disk& disk, const std::string& directory);

}  // namespace queen::qlog
