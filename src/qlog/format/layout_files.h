// The files LANES, SHARDS and REMOVED.
#pragma once

#include <optional>
#include <string>

#include "qlog/queue_logs.h"

namespace queen::qlog::detail {

struct LayoutOnDisk {
  std::optional<std::uint32_t> lanes, shards;  // nothing: the file does not exist
};
enum class HasLogs : bool { no, yes };

// Errors: corrupt (BR-9: a file that is no number or out of range, one that is missing although the directory
// has logs, or one that says something else than the checkpoint, `known`: a flipped bit makes a number of a
// number), unavailable.
Result<LayoutOnDisk> read_layout(disk::Disk& disk, const std::string& directory, HasLogs has_logs,
                                 const std::optional<Layout>& known);
// Without the store the logs must be complete from entry 1, and with one of them removed they are not.
// Errors: corrupt (HD-29), unavailable.
Status check_removals(disk::Disk& disk, const std::string& directory, const DurableState& durable);
// Durable on return.
Status write_layout(disk::Disk& disk, const std::string& directory, const Layout& layout);

}  // namespace queen::qlog::detail
