// Chooses the partitions that a group's pops take from the lake. The planner goes round the partitions, which
// would load a row group for each claim. This follows the files, so that a replay loads each about once.
// It is only advice: the planner checks every claim, and reaches whatever this leaves out.
#pragma once

#include <deque>

#include "base/lru_cache.h"
#include "base/mutex.h"
#include "machine/commands/pop.h"
#include "query/bounds.h"
#include "query/history/history.h"
#include "store/view.h"

namespace queen::query {

// Thread-safe. It follows the 64 most recent groups, and keeps one step of LakeReader::scan() for each.
class ReplayOrder {
 public:
  ReplayOrder(const store::SharedStore& store, const History& history, const Bounds& bounds)
      : store_(store), history_(history), bounds_(bounds) {}

  // Returns the lookups to serve in place of those of `asked`, or none. `first` is the partition of its
  // first.
  Task<std::vector<machine::ColdRead>> choose(const std::string& group, const machine::PopOutcome& asked,
                                              const PartitionHistory& first);
  // Ends the range with the partition's run in the group's current step, and locates it if it can.
  void narrow(const std::string& group, PartitionHistory& partition);
  // The partition is not chosen again in this step.
  void leave_out(const std::string& group, const PartitionHistory& partition);

 private:
  struct Run {
    std::int64_t first = 0, last = 0;
    TimeSpan times;
  };
  struct Replay {
    std::optional<LakePosition> position;  // of the next step
    std::map<Pid, Run> runs;
    std::deque<Pid> unread;  // in the order of their turns
  };

  static std::string key_of(const std::string& group, const PartitionHistory& any);
  // Returns the planner's next lookup, or nullopt if the group is past `run`.
  std::optional<machine::ColdRead> lookup_for(const store::View& view, const store::Group& group, Pid pid,
                                              const Run& run) const;
  std::vector<machine::ColdRead> take_turns(Replay& replay, store::GroupId id,
                                            const machine::PopOutcome& asked);
  Task<std::optional<LakePosition>> position_of(machine::ColdRead lookup);
  Task<void> advance(Replay& replay, store::GroupId id, const PartitionHistory& any, machine::ColdRead start);
  // Returns the lookup of a partition that has earlier messages to read, if most do.
  std::optional<machine::ColdRead> install(Replay& replay, store::GroupId id, const LakeStep& step)
      REQUIRES(mutex_);

  const store::SharedStore& store_;
  const History& history_;
  const Bounds& bounds_;
  Mutex mutex_;  // for the contents of every Replay; taken before the store's lock
  LruCache<std::string, Replay> replays_{64};
};

}  // namespace queen::query
