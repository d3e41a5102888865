// The files LANES, SHARDS and REMOVED.
#pragma once

#include <optional>
#include <string>

#include "qlog/queue_logs.h"

namespace queen::qlog::detail {

struct LayoutOnDisk {
  std::optional<std::uint32_t> lanes, shards;  // nullopt if the file does not exist
};
enum class HasLogs : bool { no, yes };

// Reads LANES and SHARDS. Errors: unavailable; corrupt if a file is malformed, is missing although logs
// exist, or differs from the checkpoint's layout `known` (the files have no checksum of their own).
Result<LayoutOnDisk> read_layout(disk::Disk& disk, const std::string& directory, HasLogs has_logs,
                                 const std::optional<Layout>& known);
// Fails if the store is missing and a log was ever removed, because the store can only be rebuilt from a
// complete history. Errors: corrupt, unavailable.
Status check_removals(disk::Disk& disk, const std::string& directory, const DurableState& durable);
// Durable on return.
Status write_layout(disk::Disk& disk, const std::string& directory, const Layout& layout);

}  // namespace queen::qlog::detail
