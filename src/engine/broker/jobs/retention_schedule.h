// When the retention scanner next has to visit each partition.
//
// For retention by age, the write path reports nothing. A visit computes the earliest time at which anything
// in the partition can expire, and later pushes and acks cannot make that time earlier. Only two things can
// make it earlier, and begin_round() looks for both: new options of the queue, and a clock that was set back.
//
// Any push can take a partition over a limit of count or size, so apply reports those to LimitBreaches. A new
// leader has no such reports, and needs none, because it first visits every partition.
#pragma once

#include <array>
#include <bitset>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "base/mutex.h"
#include "base/time_units.h"
#include "broker/settings.h"
#include "machine/apply/apply.h"
#include "store/store.h"

namespace queen::broker {

// Collects the partitions that may have come to exceed a retention limit of count or size since the last
// retention scan. Takes at most one map node per 64 partition ids, and nothing for queues without limits.
class LimitBreaches {
 public:
  struct Taken {
    // A sparse set of partition ids: the key is id / 64, and the bit is id % 64.
    std::map<std::uint64_t, std::bitset<64>> pids;
    std::set<store::QueueId> queues;  // the queues whose retention limits have changed
  };

  // `store` must outlive this object.
  explicit LimitBreaches(const store::Store& store) : store_(store) {}

  // Call before_apply() and after_apply() around the application of each log entry, on the apply thread and
  // without the store lock.
  void before_apply(const machine::Entry& entry);
  void after_apply(const machine::Applied& applied, bool leading);
  // Returns and clears the partitions and queues that were collected since the last call. Thread-safe.
  Taken take();

 private:
  const store::Store& store_;
  std::vector<store::QueueId> applying_;
  Mutex mutex_;
  Taken applied_ GUARDED_BY(mutex_);
};

// Keeps the time at which retention must next examine each partition, in the clock that stamps log entries.
// Takes 5 bytes per partition id, in blocks of 64 that are freed with their last partition. Not thread-safe.
class RetentionSchedule {
 public:
  // The longest time for which retention leaves a partition unexamined. These periodic checks also remove
  // deleted partitions from the schedule.
  static constexpr std::int64_t kWaitUsMax = kHourUs;

  // `store` and `settings` must outlive the schedule.
  RetentionSchedule(const store::SharedStore& store, const RetentionSettings& settings)
      : store_(store), settings_(settings) {}

  // Starts a retention scan. It includes the partitions and queues in `breaches`, which may have exceeded a
  // limit of count or size, whatever their due time. This function and next_due() take the store's read lock,
  // for a batch of rows at a time.
  void begin_round(std::int64_t now_us, LimitBreaches::Taken breaches);
  // Returns the next partitions that the current retention scan must examine, because they are due or new, in
  // id order. Fewer than `count` means that the scan is complete. A partition is returned in every scan until
  // postpone() is called for it.
  std::vector<Pid> next_due(std::int64_t now_us, std::size_t count);

  // Schedules the next retention check of a partition that had nothing to remove, or forgets the partition if
  // it was deleted. One that only waits for a consumer or a sink stays due.
  // `hashes_at` is the time of the oldest push that still has deduplication hashes. Pass it if it is known
  // and the store no longer has that push's row.
  void postpone(const store::View& view, Pid pid, std::int64_t now_us,
                std::optional<std::int64_t> hashes_at = std::nullopt);

 private:
  // How old data must be before a queue's options let retention remove it: messages, deduplication hashes,
  // and the store's metadata row for each push.
  struct Lifetimes {
    std::optional<std::int64_t> messages_us;
    std::int64_t hashes_us = 0, rows_us = 0;
    bool keeps_partitions = false;
    bool operator==(const Lifetimes&) const = default;
  };
  static constexpr std::size_t kBlockPids = 64;
  // When retention must next examine each of kBlockPids partitions with consecutive ids, in seconds since the
  // epoch, rounded down.
  struct Block {
    // No partition of this block is due before this time, so a scan can skip the block until then.
    std::uint32_t earliest = 0;
    // When each partition is due for retention; 0 if there is no partition with that id.
    std::array<std::uint32_t, kBlockPids> due{};
  };

  std::optional<Lifetimes> lifetimes_of(const store::View& view, store::QueueId id) const;
  std::int64_t expiry_us(const store::View& view, Pid pid, const store::Partition& partition,
                         const Lifetimes& lifetimes, std::int64_t now_us,
                         std::optional<std::int64_t> hashes_at) const;
  std::vector<store::QueueId> take_changed_queues();
  void set(Pid pid, std::int64_t due_us);
  void erase(Pid pid);

  const store::SharedStore& store_;
  const RetentionSettings& settings_;
  // The due times of all partitions, keyed by partition id / kBlockPids.
  std::map<std::uint64_t, Block> blocks_;
  // Each queue's retention ages, as they were when the due times in `blocks_` were computed.
  std::map<store::QueueId, Lifetimes> queues_;
  Pid unseen_;  // Partitions with this id or a higher one have not yet been added to the schedule.
  Pid next_;    // The current retention scan visits partitions in id order, and resumes at this id.
  // The highest `now_us` that postpone() was given. It reveals a clock that was set back.
  std::int64_t latest_us_ = 0;
};

}  // namespace queen::broker
