// Finds the partitions of a queue that were written since a time, without visiting the others.
#pragma once

#include "store/typed/id_array.h"
#include "store/typed/pid_schedule.h"

namespace queen::store::detail {

// Keeps the time of the latest write for each block of 64 partition ids, rounded to an eighth of a second.
// For consecutive ids that takes less than a byte per partition, and most writes change nothing. The
// parameter `pids` of the methods is always the set of the queue's partitions.
class WriteTimes {
 public:
  static constexpr std::uint64_t kBlockPids = 64;

  // Rounds a time and negates it, because the underlying PidSchedule finds the entries up
  // to a time, and this class needs those since a time.
  static std::int64_t rank_of(std::int64_t us) { return -(us >> 17); }

  void note(Pid pid, std::int64_t at_us) {
    if (rank_of(at_us) < blocks_.due_us(block_of(pid.value)))
      blocks_.set(block_of(pid.value), rank_of(at_us));
  }
  // Forgets the write time of the block of 64 ids that contained `pid`, if the block is now empty. Call it
  // after `pid` has been removed from `pids`.
  void erased(const IdSet& pids, Pid pid) {
    const Pid block = block_of(pid.value);
    const auto left = pids.next(block.value * kBlockPids);
    if (!left || block_of(*left) != block) blocks_.set(block, kNever);
  }
  // Returns the lowest partition id in `pids`, from `from` on, that may have been written at or after
  // `since_us`.
  std::optional<std::uint64_t> next(const IdSet& pids, Pid from, std::int64_t since_us) const {
    const auto first = pids.next(from.value);
    const auto block = first ? blocks_.next(block_of(*first), kPidEnd, rank_of(since_us)).pid : std::nullopt;
    if (!block) return std::nullopt;
    return *block == block_of(*first) ? first : pids.next(block->value * kBlockPids);
  }

 private:
  static Pid block_of(std::uint64_t pid) { return {pid / kBlockPids}; }

  PidSchedule blocks_;
};

}  // namespace queen::store::detail
