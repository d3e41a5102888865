// `queenctl data dump` prints one line per log record and store row.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"
#include "disk/disk.h"
#include "store/schema/keyspace.h"

namespace queen::cli {

// With `hidden`, only the length of user data (KV values, dead letters, timers, stream state) is printed.
enum class Payloads : bool { hidden, shown };

struct DumpOptions {
  bool logs = true, store = true;
  std::vector<LogId> only_logs;  // empty: all
  std::uint64_t from_seq = 0;
  std::optional<store::Keyspace> keyspace;  // unset: all
  bool json = false;
  Payloads payloads = Payloads::hidden;
};
using DumpLine = std::function<void(const std::string&)>;

// Reports damage as output lines and continues. Read-only. Errors: not_found, busy, unavailable.
Status dump_directory(disk::Disk& disk, const std::string& directory, const DumpOptions& options,
                      const DumpLine& line);

// Returns the existing logs of a queue. Errors: not_found, corrupt (the LANES or SHARDS file).
Result<std::vector<LogId>> logs_of_queue(disk::Disk& disk, const std::string& directory,
                                         const std::string& tenant, const std::string& queue);

}  // namespace queen::cli
