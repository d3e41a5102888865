// An entry of the replicated log in memory.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>

#include "qlog/queue_logs.h"
#include "replica/membership.h"

namespace queen::replica {

// An entry of the Raft log. It is immutable once proposed or received, and is shared by the threads that
// write, replicate and apply it.
struct LogEntry : qlog::StoredEntry {
  // The decoded form of `entry`, kept by the node that proposed it. It may own the bytes to which `messages`
  // point. Null if the entry came from another node or from the disk.
  std::shared_ptr<const void> decoded;
  std::uint64_t bytes = 0;               // the entry's size with payloads, for batching and flow control
  std::optional<Membership> membership;  // set only if the entry changes the cluster's membership
  // Written at the end of each log record of this entry: the previous entry's term, and a secret by which a
  // repair tells real records from look-alikes in a payload. Consensus sets it before the write, and only the
  // log writer reads it.
  mutable qlog::Stamp stamp;
};
using EntryPtr = std::shared_ptr<const LogEntry>;

}  // namespace queen::replica
