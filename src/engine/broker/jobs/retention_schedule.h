// When the retention scanner next has to visit each partition.
//
// For retention by age, the write path reports nothing. A visit computes the earliest time at which anything
// in the partition can expire, and later pushes and acks cannot make that time earlier. Two things can, and
// begin_round() looks for both: new options of the queue, and a clock that was set back.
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
    std::set<store::QueueId> queues;                // that have new limits
  };

  // `store` outlives it.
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
  // No partition waits longer for a visit. This is also how deleted ones are noticed.
  static constexpr std::int64_t kWaitUsMax = kHourUs;

  // The arguments outlive it.
  RetentionSchedule(const store::SharedStore& store, const RetentionSettings& settings)
      : store_(store), settings_(settings) {}

  // These two take the store's read lock, for a batch of rows at a time.
  void begin_round(std::int64_t now_us, LimitBreaches::Taken breaches);
  // Returns the round's next partitions that are due or new, in pid order; fewer than `count` at its end.
  // Each is due in every round until it is postponed.
  std::vector<Pid> next_due(std::int64_t now_us, std::size_t count);

  // Schedules a partition in which a visit found nothing to remove, or forgets a deleted one. One that only
  // waits for a consumer or a sink stays due. `hashes_at` is the timestamp of the append at txns_start, if
  // its row is evicted and the caller knows it.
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
    std::uint32_t earliest = 0;                   // none is due before, so a round need not read `due`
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
  std::map<store::QueueId, Lifetimes> queues_;  // what the times in blocks_ were computed from
  Pid unseen_;                                  // no partition from here on is in blocks_
  Pid next_;                                    // where the round continues
  std::int64_t latest_us_ = 0;                  // the highest `now_us` of postpone()
};

}  // namespace queen::broker
