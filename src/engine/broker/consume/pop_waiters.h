// The registry of long-polling pops. pop_flow.h says when they are woken.
//
// A pop that can take any partition waits in the line of its queue and group, of which the oldest is woken
// first. A pop that is pinned to a partition waits outside the lines, and only for that partition and its own
// group (wake_ups.h).
//
// A claim takes time, so a wake-up may arrive after the planner has found nothing but before the pop has
// parked. That wake-up finds no pop to wake, and the pop would sleep beside a message until its deadline:
//
//     pop      watch() = 7    claim: nothing                              park(7): the count is 8, retry
//     apply                                     push, count_wake(): 8
//
// So every wake-up of a queue is counted, whether or not a pop is parked. A pop reads the count with watch()
// before each claim, and park() ends at once if the count has changed. Apply counts after it has changed the
// store, and park() compares the count and joins the line under the same mutex. An entry is therefore seen
// by the claim, or is noticed by park(), or finds the pop in its line.
//
// A pinned pop gets the same guarantee without the count. watch() puts it into an index by partition, where
// a wake-up marks it (PopCall::wake_at) even while it is not parked.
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
  refused,      // like `interrupted`, but before the pop was parked
};

// Links a pinned pop into the index. The hook unlinks itself on destruction, because a replica that stops may
// destroy a pop without calling leave().
using IndexHook =
    boost::intrusive::set_member_hook<boost::intrusive::link_mode<boost::intrusive::auto_unlink>>;

// A pop in progress. `in_line` and `paced` change only while the pop is not parked. The fields after them are
// guarded by the mutex of PopWaiters.
struct PopCall {
  const QueueName name;
  const std::string group;
  const std::optional<PartitionKey> pinned;  // its only partition
  const std::int64_t stop_claiming_at;       // monotonic µs
  const PopClient client;
  // Whether the pop waits in its group's line. A pinned pop does so only while a limit of the whole group
  // keeps it from claiming.
  bool in_line = !pinned;
  bool paced = false;             // its group has a limit, so it keeps its place in the line
  Completer<PopWake> resume{};    // set while it is parked
  std::uint64_t ticket = 0;       // its place in the line when it last parked; 0 if it never has
  std::int64_t parked_until = 0;  // monotonic µs
  // Only for a pinned pop: the time of the earliest wake-up since watch(), in monotonic µs, and its link in
  // the index.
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
    bool paced = false;  // whether the oldest pop of the line is paced
  };
  // Counts a wake-up of the queue, and returns its lines.
  SmallVector<Line, 2> count_wake(const QueueName& name);
  // Wakes the `count` oldest pops of the group's line. Returns true if any pop was woken.
  bool wake_oldest(const QueueName& name, const std::string& group, std::size_t count);
  bool has_lines(const QueueName& name) const;
  // Returns whether the group's line has a pop.
  bool has_parked(const QueueName& name, const std::string& group) const;

  // Returns whether any pinned pop is watching for wake-ups.
  bool has_pinned() const;
  // Wakes the pinned pops that `wake_up` covers and that are in no line: at `mono_us`, or else now.
  void wake_pinned(const WakeUp& wake_up, std::optional<std::int64_t> mono_us);

  // parked() counts parked pops by queue; waiting() counts all registered pops.
  std::vector<ParkedPops> parked() const;
  std::size_t waiting() const;
  // Notes that the queue is to be woken at `mono_us`. Returns true if the caller must set a timer for that,
  // and false if one is set already or the queue has no pops.
  bool arm_wake(const QueueName& name, std::int64_t mono_us);
  void disarm_wake(const QueueName& name, std::int64_t mono_us);
  // Interrupts all parked pops, and prevents further parking.
  void release_all();

 private:
  using Tickets = std::set<std::uint64_t>;  // the oldest is the lowest
  struct Queue {
    std::uint64_t wakes = 0;
    std::size_t pops = 0;
    std::map<std::string, Tickets> groups;  // the line of each group; an empty line is removed
    std::size_t parked = 0;                 // parked pops, including pinned pops outside the lines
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
  // Unparks the pops. The result resumes them, and must be called after the mutex has been released.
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
