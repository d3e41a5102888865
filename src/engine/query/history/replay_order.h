// Chooses the partitions that a group's pops take from the lake, so that a replay follows the lake's files.
//
// The planner serves a group's partitions in turn. The lake, however, is ordered by time, and one row group
// holds a few records of each of many partitions. With more partitions than the cache has row groups, every
// claim would download a row group, use a few of its records, and find it evicted at its next turn.
//
// So a replay proceeds in steps. A step loads the next few MiB of row groups into the cache, and lists the
// run of offsets that each partition has there. When the planner asks for a cold read, choose() substitutes
// lookups of those runs, and the planner claims the partitions that it has been given data for. The next step
// is loaded when no run is left that the group can claim. Each row group is thus downloaded about once:
//
//   step 1: a 0..9   b 0..4   c 0..7      pops take a, b and c, each up to the end of its run
//   step 2: a 10..12 d 0..5               loaded once the runs of step 1 are read or leased
//
// The order is only advice, so it cannot lose, repeat or reorder messages. Every lookup starts at the group's
// cursor, wherever the run starts; the planner checks every claim; and if choose() returns nothing, the
// planner's own lookups are served. The position in the lake is therefore kept only in memory. A new replay
// starts at the partition that the planner asked for, and moves back if most partitions turn out to have
// earlier messages to read.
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

  // Returns the lookups to serve in place of `asked.cold_reads`, or none if the planner's lookups should be
  // served. `first` is the partition of the first of `asked.cold_reads`.
  Task<std::vector<machine::ColdRead>> choose(const std::string& group, const machine::PopOutcome& asked,
                                              const PartitionHistory& first);
  // If `partition.range` starts inside the partition's run in the group's current step, ends the range with
  // that run and sets LakeRange::located, so that the read needs only row groups that are cached.
  void narrow(const std::string& group, PartitionHistory& partition);
  // Removes the partition from the group's current step, after a read of its history has failed.
  void leave_out(const std::string& group, const PartitionHistory& partition);

 private:
  // The offsets, both inclusive, and the times of one partition's records in a step.
  struct Run {
    std::int64_t first = 0, last = 0;
    TimeSpan times;
  };
  struct Replay {
    std::optional<LakePosition> position;  // where the next step starts; empty if that is not known
    std::map<Pid, Run> runs;
    std::deque<Pid> unread;  // the partitions whose runs may have unread messages, in order of their turns
  };

  static std::string key_of(const std::string& group, const PartitionHistory& any);
  // Returns the lookup that the planner would need for the group's next claim in the partition, or nullopt if
  // the group has nothing left to read up to the end of `run`.
  std::optional<machine::ColdRead> lookup_for(const store::View& view, const store::Group& group, Pid pid,
                                              const Run& run) const;
  std::vector<machine::ColdRead> take_turns(Replay& replay, store::GroupId id,
                                            const machine::PopOutcome& asked);
  Task<std::optional<LakePosition>> position_of(machine::ColdRead lookup);
  Task<void> advance(Replay& replay, store::GroupId id, const PartitionHistory& any, machine::ColdRead start);
  // Makes `step` the replay's current step. If the group has yet to read messages from before the step in
  // most of its partitions, returns the lookup of one such partition.
  std::optional<machine::ColdRead> install(Replay& replay, store::GroupId id, const LakeStep& step)
      REQUIRES(mutex_);

  const store::SharedStore& store_;
  const History& history_;
  const Bounds& bounds_;
  Mutex mutex_;  // guards the contents of every Replay; is taken before the store's lock
  LruCache<std::string, Replay> replays_{64};
};

}  // namespace queen::query
