// When the retention scanner next has to visit each partition.
//
// The write path reports nothing to it, so there is no event that could be lost. A visit computes the
// earliest time at which anything in the partition can expire, and later pushes and acks cannot make that
// time earlier. Two things can, and begin_round() looks for both: new options of the queue, and a clock that
// was set back.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "base/time_units.h"
#include "broker/settings.h"
#include "store/store.h"

namespace queen::broker {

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
  void begin_round(std::int64_t now_us);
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
  // Seconds since the epoch, rounded down; 0 = no partition.
  static constexpr std::size_t kBlockPids = 64;
  using Block = std::array<std::uint32_t, kBlockPids>;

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
