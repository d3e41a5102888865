// Serves the planner's lookups of appends whose rows were evicted from RAM (machine/model/cold_read.h).
#pragma once

#include <cstdint>
#include <span>

#include "base/result.h"
#include "machine/model/cold_read.h"
#include "machine/model/commands.h"
#include "qlog/queue_logs.h"
#include "query/bounds.h"

namespace queen::query {

// Thread-safe. Blocks on the disk: do not call it on a pipeline thread or under the store lock.
class ColdLog {
 public:
  // The arguments outlive it.
  explicit ColdLog(qlog::QueueLogs& logs, const Bounds& bounds = kDefaultBounds)
      : logs_(logs), bounds_(bounds) {}

  // Adds the results of the lookups to `facts`. A corrupt append is added without hashes; the error is
  // reported when its messages are read. Errors: full (over kMessagesMax), corrupt (an index), unavailable.
  Status read(std::span<const machine::ColdRead> lookups, machine::ColdData& facts) const;

  // Returns whether the log has a record for every offset of the lookup. Errors: corrupt, unavailable.
  Result<bool> has_all(const machine::ColdRead& lookup) const;

  // Searches the log for the ack items that matched no row, and updates `outcome` for those that repeat an
  // ack of a completed message. Errors: as read().
  Status look_back(const machine::AckCommand& ack, machine::AckOutcome& outcome) const;

  static constexpr std::int64_t kMessagesMax = 1 << 20;  // per command

 private:
  Status read_start(const machine::ColdRead& lookup, machine::ColdData& facts) const;
  Status read_appends(const machine::ColdRead& lookup, std::int64_t& messages_left,
                      machine::ColdData& facts) const;
  Result<machine::ColdAppend> read_append(const machine::ColdRead& lookup, LogId log,
                                          const qlog::AppendInfo& location) const;

  qlog::QueueLogs& logs_;
  const Bounds& bounds_;
};

}  // namespace queen::query
