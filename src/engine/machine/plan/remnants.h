// Keeps messages in the log for a sink after they have left their queue; remnants.cc has the design.
#pragma once

#include "machine/model/mirrors.h"
#include "machine/plan/partition_start.h"

namespace queen::machine::detail {

// Makes the remnants of one queue, within one command.
class RemnantKeeper {
 public:
  RemnantKeeper(Cycle& cycle, const store::Queue& queue);

  // Call it before retention removes the partition's oldest messages, the last of which has the timestamp
  // `newest_at`.
  void keep_expired(Pid pid, const Removal& removal, std::int64_t newest_at);
  // Call it before the partition is deleted. Returns false if no sink waits for any of its messages, so that
  // the caller must write its tombstone.
  bool keep_deleted(Pid pid);

 private:
  store::RemnantRow row_of(Pid pid, const store::Partition& partition) const;
  void add_range(store::RemnantRow& row, const store::RemnantRange& range) const;

  Cycle& cycle_;
  const std::string tenant_, queue_;
  std::string sink_hold_;
  std::int64_t wait_us_ = 0;
  std::int64_t needed_from_us_ = INT64_MAX;  // no sink waits for an older message
};

// Deletes the partition's remnant, if it has one. Requires that the partition exists.
void drop_remnant(Cycle& cycle, Pid pid);

// Deletes the remnants of the partitions of this name that were created before `created_before`, at most
// `limit`. Adds their messages to `messages`, and returns whether none is left.
bool erase_remnants(Cycle& cycle, const store::QueueKey& queue, std::string_view partition,
                    std::int64_t created_before, std::size_t limit, std::uint64_t& messages);

}  // namespace queen::machine::detail
