// The registry of long-polling pops.
//
// A pop that can take any partition waits in the line of its queue and group, of which the oldest is woken
// first. A pop that is pinned to a partition waits outside the lines, and only for that partition and its own
// group (wake_ups.h).
//
// A claim takes time, and a wake-up may arrive after the planner has found nothing but before the pop has
// parked. So a pop calls watch() before each claim, and park() ends at once if a wake-up has come since.
#pragma once

#include <boost/intrusive/set.hpp>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/mutex.h"
#include "base/small_vector.h"
#include "broker/broker.h"
#include "broker/consume/wake_ups.h"

namespace queen::broker {

struct QueueName {
  std::string tenant, queue;
  auto operator<=>(const QueueName&) const = default;
};

// Why a pop stopped waiting.
enum class PopWake : std::uint8_t {
  retry,  // there may be messages
  timer,
  interrupted,  // by its client or by release_all()
  refused,      // the same, before it was parked
};

// It unlinks itself if a replica that stops destroys a pop without leave().
using IndexHook =
    boost::intrusive::set_member_hook<boost::intrusive::link_mode<boost::intrusive::auto_unlink>>;

// A pop in progress. `in_line` and `paced` change only while it is not parked, and the fields after them
// under PopWaiters' mutex.
struct PopCall {
  const QueueName name;
  const std::string group;
  const std::optional<PartitionKey> pinned;  // its only partition
  const std::int64_t stop_claiming_at;       // monotonic µs
  const PopClient client;
  // It waits in its group's line, of which the oldest is woken first. A pinned pop does so only while a limit
  // of the whole group stops it.
  bool in_line = !pinned;
  bool paced = false;             // its group has a limit, so it keeps its ticket
  Completer<PopWake> resume{};    // set while it is parked
  std::uint64_t ticket = 0;       // of the last time that it was parked; 0 if it never was
  std::int64_t parked_until = 0;  // monotonic µs
  // Of a pinned pop: the earliest wake-up since watch(), in monotonic µs, and its place in the index.
  std::int64_t wake_at = INT64_MAX;
  IndexHook index_hook{};
};

// Thread-safe. A woken pop runs inside the call that wakes it, but never under the lock.
class PopWaiters {
 public:
  // `timers` must be stopped before this is destroyed.
  explicit PopWaiters(Executor& timers) : timers_(timers) {}

  // Registers a pop until leave(). Wake-ups are counted only for queues with a registered pop.
  void enter(const PopCall& pop);
  void leave(PopCall& pop);
  // Starts to watch for wake-ups. Call it before attempting a claim, and pass the result to park().
  std::uint64_t watch(PopCall& pop);
  // Waits for a wake-up, `recheck_mono_us` or the pop's `stop_claiming_at`. In a line of paced pops only the
  // oldest waits for `recheck_mono_us`, so a pop that leaves such a line must wake the next.
  Task<PopWake> park(PopCall& pop, std::uint64_t wakes_before, std::int64_t recheck_mono_us);

  struct Line {
    std::string group;
    bool paced = false;  // its oldest pop is
  };
  // Counts a wake-up of the queue, and returns its lines.
  SmallVector<Line, 2> count_wake(const QueueName& name);
  // Wakes the `count` oldest pops of the group's line. Returns true if there was one.
  bool wake_oldest(const QueueName& name, const std::string& group, std::size_t count);
  bool has_lines(const QueueName& name) const;
  bool has_parked(const QueueName& name, const std::string& group) const;  // in its line

  // Whether wake_pinned() may have anything to do.
  bool has_pinned() const;
  // Wakes the pinned pops that `wake_up` covers and that are in no line: at `mono_us`, or else now.
  void wake_pinned(const WakeUp& wake_up, std::optional<std::int64_t> mono_us);

  // parked() counts parked pops by queue; waiting() counts all registered pops.
  std::vector<ParkedPops> parked() const;
  std::size_t waiting() const;
  // Returns true if the caller must schedule the wake-up at `mono_us`, false if it is not needed.
  bool arm_wake(const QueueName& name, std::int64_t mono_us);
  void disarm_wake(const QueueName& name, std::int64_t mono_us);
  // Interrupts all parked pops, and prevents further parking.
  void release_all();

 private:
  using Tickets = std::set<std::uint64_t>;  // the oldest is the lowest
  struct Queue {
    std::uint64_t wakes = 0;
    std::size_t pops = 0;
    std::map<std::string, Tickets> groups;  // none is empty
    std::size_t parked = 0;                 // in a line or not
    std::set<std::int64_t> armed;
  };
  struct PinnedKey {
    using type = std::pair<PartitionKey, std::string_view>;
    type operator()(const PopCall& pop) const { return {*pop.pinned, pop.group}; }
  };
  using PinnedIndex = boost::intrusive::multiset<
      PopCall, boost::intrusive::member_hook<PopCall, IndexHook, &PopCall::index_hook>,
      boost::intrusive::key_of_value<PinnedKey>, boost::intrusive::constant_time_size<false>>;
  using Woken = SmallVector<std::uint64_t, 8>;  // tickets
  struct Resumer {
    SmallVector<Completer<PopWake>, 8> pops;
    PopWake why;
    void operator()() {
      for (auto& resume : pops) resume(why);
    }
  };

  void join_line(Queue& queue, PopCall& pop) REQUIRES(mutex_);
  void set_timeout(PopCall& pop, std::int64_t mono_us) REQUIRES(mutex_);
  void set_timer() REQUIRES(mutex_);
  void on_timer(std::int64_t mono_us);
  Completer<PopWake> unpark(std::uint64_t ticket) REQUIRES(mutex_);
  // Unparks the pops. Call the result once the mutex is released: it resumes them.
  [[nodiscard]] Resumer wake(const Woken& tickets, PopWake why) REQUIRES(mutex_);

  Executor& timers_;
  mutable Mutex mutex_;
  std::map<QueueName, Queue> queues_ GUARDED_BY(mutex_);         // only queues with a registered pop
  std::map<std::uint64_t, PopCall*> parked_ GUARDED_BY(mutex_);  // by ticket
  PinnedIndex pinned_ GUARDED_BY(mutex_);  // from a pop's first watch() until leave(), parked or not
  std::set<std::pair<std::int64_t, std::uint64_t>> timeouts_ GUARDED_BY(mutex_);  // `parked_until` and ticket
  std::set<std::int64_t> timers_set_ GUARDED_BY(mutex_);  // when the pending timers fire
  std::uint64_t last_ticket_ GUARDED_BY(mutex_) = 0;
  std::size_t pops_ GUARDED_BY(mutex_) = 0;
  bool released_ GUARDED_BY(mutex_) = false;
};

}  // namespace queen::broker
