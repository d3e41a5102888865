// An entry of the replicated log in memory.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>

#include "qlog/queue_logs.h"
#include "replica/membership.h"

namespace queen::replica {

// Immutable once proposed or received, and shared by the log writer, replication and apply.
struct LogEntry : qlog::StoredEntry {
  // The proposer's decoded form of `entry`, which may own the data of `messages`. Null if the entry came
  // from another node or from the disk.
  std::shared_ptr<const void> decoded;
  std::uint64_t bytes = 0;               // size with payloads, for batching and flow control
  std::optional<Membership> membership;  // set for a membership entry
  // What the entry's records say about the log before them; see qlog::Stamp. Consensus sets it before the
  // write, and only the log writer reads it.
  mutable qlog::Stamp stamp;
};
using EntryPtr = std::shared_ptr<const LogEntry>;

}  // namespace queen::replica
