// The registry of long-polling pops, by queue and group.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "broker/broker.h"

namespace queen::broker {

struct QueueName {
  std::string tenant, queue;
  auto operator<=>(const QueueName&) const = default;
};

// A pop in progress. PopWaiters' mutex guards `parked`, `cancelled` and `generation`.
struct PopCall {
  std::uint64_t id = 0;
  machine::Command command;  // a PopCommand
  QueueName name;
  std::string group;
  bool pinned = false;
  bool wait = false;
  std::int64_t stop_claiming_at = 0;  // monotonic µs
  Callback<PopResponse> done;
  int cold_rounds = 0;  // log lookups since it was last parked
  std::vector<std::uint64_t>
      unreadable_queues;  // in which a pop by namespace or task could not read its claim

  bool parked = false;
  bool cancelled = false;
  std::uint64_t generation = 0;  // incremented on each unpark, to invalidate older timers
};
using PopPtr = std::shared_ptr<PopCall>;

// Thread-safe. Returns pops to the caller instead of running them, so that they never run under the lock.
class PopWaiters {
 public:
  // Registers the pop until leave(). Wake-ups are counted only for queues with a registered pop.
  void enter(const PopPtr& pop);
  void leave(const PopPtr& pop);
  // Returns the queue's wake-up count. Read it before attempting a claim, and pass it to park().
  std::uint64_t wakes(const QueueName& name) const;
  // Parks the pop. Returns try_again if the queue was woken since `wakes_before`, and `ended` if the pop was
  // cancelled or release_all() was called.
  enum class Park : std::uint8_t { parked, try_again, ended };
  Park park(const PopPtr& pop, std::uint64_t wakes_before, std::uint64_t& generation);
  // Unparks the pop and returns true if it is still parked in `generation`.
  bool unpark(const PopPtr& pop, std::uint64_t generation);
  // Counts a wake-up of the queue, and returns the groups that have a parked pop without a partition.
  std::vector<std::string> count_wake(const QueueName& name);
  // Unparks and returns the group's `count` oldest pops, or all pops that name a partition.
  std::vector<PopPtr> unpark_oldest(const QueueName& name, const std::string& group, std::size_t count);
  std::vector<PopPtr> unpark_pinned(const QueueName& name);
  bool has_parked(const QueueName& name) const;
  // parked() counts parked pops by queue; waiting() counts all registered pops.
  std::vector<ParkedPops> parked() const;
  std::size_t waiting() const;
  // Returns true if the caller must schedule the wake-up at `mono_us`, false if it is not needed.
  bool arm_wake(const QueueName& name, std::int64_t mono_us);
  void disarm_wake(const QueueName& name, std::int64_t mono_us);

  // Marks the pop as cancelled. Returns it if it was parked; the caller must then complete it.
  PopPtr cancel(std::uint64_t id);
  bool cancelled(const PopPtr& pop) const;
  // Unparks and returns all pops, and prevents further parking.
  std::vector<PopPtr> release_all();

 private:
  struct Queue {
    std::uint64_t wakes = 0;
    std::size_t pops = 0;
    std::map<std::string, std::deque<PopPtr>> groups;
    std::deque<PopPtr> pinned;
    std::set<std::int64_t> armed;
  };
  static void take(std::deque<PopPtr>& from, std::size_t count, std::vector<PopPtr>& to);
  void remove(const PopPtr& pop);

  mutable std::mutex mutex_;
  std::map<QueueName, Queue> queues_;  // only queues with a registered pop
  std::map<std::uint64_t, PopPtr> by_id_;
  bool released_ = false;
};

}  // namespace queen::broker
