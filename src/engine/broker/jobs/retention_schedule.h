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

// The partitions that may have come to exceed machine::RetentionLimits since the last round. Takes at most
// one map node per 64 pids, and nothing for queues without limits.
class LimitBreaches {
 public:
  struct Taken {
    std::map<std::uint64_t, std::bitset<64>> pids;  // by pid / 64
    std::set<store::QueueId> queues;                // the queues whose limits have changed
  };

  // `store` must outlive this object.
  explicit LimitBreaches(const store::Store& store) : store_(store) {}

  // Call both for each entry, on the apply thread and without the store lock.
  void before_apply(const machine::Entry& entry);
  void after_apply(const machine::Applied& applied, bool leading);
  // Thread-safe.
  Taken take();

 private:
  const store::Store& store_;
  std::vector<store::QueueId> applying_;
  Mutex mutex_;
  Taken applied_ GUARDED_BY(mutex_);
};

// Takes 5 bytes per pid, in blocks of 64 that are freed with their last partition. Times are log time. Not
// thread-safe.
class RetentionSchedule {
 public:
  // The longest time between two visits of a partition. These visits also remove deleted partitions from the
  // schedule.
  static constexpr std::int64_t kWaitUsMax = kHourUs;

  // The arguments must outlive the schedule.
  RetentionSchedule(const store::SharedStore& store, const RetentionSettings& settings)
      : store_(store), settings_(settings) {}

  // begin_round() and next_due() take the store's read lock, for a batch of rows at a time.
  void begin_round(std::int64_t now_us, LimitBreaches::Taken breaches);
  // Returns the round's next partitions that are due or new, in pid order; it returns fewer than `count` at
  // the end of the round. A partition stays due in every round until it is postponed.
  std::vector<Pid> next_due(std::int64_t now_us, std::size_t count);

  // Schedules a partition in which a visit found nothing to remove, or forgets a deleted one. A partition
  // that only waits for a consumer or a sink stays due. `hashes_at` is the timestamp of the append at
  // txns_start, if its row is evicted and the caller knows it.
  void postpone(const store::View& view, Pid pid, std::int64_t now_us,
                std::optional<std::int64_t> hashes_at = std::nullopt);

 private:
  // The lowest ages at which a queue's options remove something.
  struct Lifetimes {
    std::optional<std::int64_t> messages_us;
    std::int64_t hashes_us = 0, rows_us = 0;
    bool keeps_partitions = false;
    bool operator==(const Lifetimes&) const = default;
  };
  static constexpr std::size_t kBlockPids = 64;
  // Times are seconds since the epoch, rounded down.
  struct Block {
    std::uint32_t earliest = 0;  // no partition is due earlier, so a round can skip the block
    std::array<std::uint32_t, kBlockPids> due{};  // 0 = no partition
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
  std::map<std::uint64_t, Block> blocks_;       // by pid / kBlockPids
  std::map<store::QueueId, Lifetimes> queues_;  // the lifetimes from which the times in blocks_ were computed
  Pid unseen_;                                  // no partition from here on is in blocks_
  Pid next_;                                    // where the round continues
  std::int64_t latest_us_ = 0;                  // the highest `now_us` of postpone()
};

}  // namespace queen::broker
