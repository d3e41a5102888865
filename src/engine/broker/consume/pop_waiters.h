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
  retry,  // messages may have become available, so the pop should try again to lease some
  timer,
  interrupted,  // by its client or by release_all()
  refused,      // the pop was cancelled, or release_all() was called, before it began to wait
};

// Links a pop of a single partition into the index of such pops. The hook unlinks itself on destruction,
// because a replica that stops may destroy a pop without calling leave().
using IndexHook =
    boost::intrusive::set_member_hook<boost::intrusive::link_mode<boost::intrusive::auto_unlink>>;

// The state of a pop request in progress. `in_line` and `paced` change only while the pop is not waiting for
// messages. The fields after them are guarded by the mutex of PopWaiters.
struct PopCall {
  const QueueName name;
  const std::string group;
  const std::optional<PartitionKey> pinned;  // set if the pop reads only this partition
  // After this monotonic time (µs), the pop no longer tries to lease messages.
  const std::int64_t stop_claiming_at;
  const PopClient client;
  // Whether the pop waits in the first-come line of its consumer group's pops. A pop of a single partition
  // does so only while a limit of the whole group keeps it from leasing.
  bool in_line = !pinned;
  // The pop's group has a rate or concurrency limit. The pop then keeps its place in the line when it waits
  // again.
  bool paced = false;
  Completer<PopWake> resume{};    // ends the pop's wait; set while it waits
  std::uint64_t ticket = 0;       // orders the waiting pops, oldest first; 0 if this pop has never waited
  std::int64_t parked_until = 0;  // when the current wait times out, in monotonic µs
  // The earliest monotonic time (µs) at which the pop must be woken, as requested since it last called
  // watch(). This and `index_hook` are used only by a pop of a single partition.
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
  // Returns how often the queue's pops have been woken so far. Call it before the pop tries to lease
  // messages, and pass the result to park(), which then does not miss a wake-up that came in between.
  std::uint64_t watch(PopCall& pop);
  // Suspends a pop until it is woken, or until the time `recheck_mono_us` or its own deadline. If the
  // consumer group has a rate or concurrency limit, only its oldest waiting pop uses `recheck_mono_us`, so a
  // pop that stops waiting must wake the next.
  Task<PopWake> park(PopCall& pop, std::uint64_t wakes_before, std::int64_t recheck_mono_us);

  struct Line {
    std::string group;
    // Whether the group has a rate or concurrency limit, as its oldest waiting pop saw it.
    bool paced = false;
  };
  // Counts a wake-up of the queue, so that pops that are about to wait retry instead. Returns the consumer
  // groups that have pops waiting in line, for the caller to wake.
  SmallVector<Line, 2> count_wake(const QueueName& name);
  // Wakes the `count` oldest pops that wait in line for the consumer group. Returns true if any pop was
  // woken.
  bool wake_oldest(const QueueName& name, const std::string& group, std::size_t count);
  bool has_lines(const QueueName& name) const;
  // Returns whether any pop waits in line for the consumer group.
  bool has_parked(const QueueName& name, const std::string& group) const;

  // Returns whether any pop of a single partition is watching for wake-ups.
  bool has_pinned() const;
  // Wakes the single-partition pops whose partition and consumer group match `wake_up`, at the time `mono_us`
  // or, if that is empty, now. Pops that wait their turn in their group's line are not woken.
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
  // The sequence numbers of waiting pops. The oldest pop has the lowest.
  using Tickets = std::set<std::uint64_t>;
  struct Queue {
    std::uint64_t wakes = 0;
    std::size_t pops = 0;
    // The line of waiting pops of each consumer group. An empty line is removed.
    std::map<std::string, Tickets> groups;
    // All waiting pops of the queue, including pops of single partitions, which may be in no group's line.
    std::size_t parked = 0;
    std::set<std::int64_t> armed;
  };
  struct PinnedKey {
    using type = std::pair<PartitionKey, std::string_view>;
    type operator()(const PopCall& pop) const { return {*pop.pinned, pop.group}; }
  };
  using PinnedIndex = boost::intrusive::multiset<
      PopCall, boost::intrusive::member_hook<PopCall, IndexHook, &PopCall::index_hook>,
      boost::intrusive::key_of_value<PinnedKey>, boost::intrusive::constant_time_size<false>>;
  using Woken = SmallVector<std::uint64_t, 8>;  // the PopCall::ticket of each pop to wake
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
  std::map<std::uint64_t, PopCall*> parked_ GUARDED_BY(mutex_);  // the waiting pops, by PopCall::ticket
  // The pops of single partitions, by partition and group. A pop is here from its first watch() until
  // leave(), whether it waits or not.
  PinnedIndex pinned_ GUARDED_BY(mutex_);
  // The timeout (`parked_until`) and the ticket of each waiting pop, earliest first.
  std::set<std::pair<std::int64_t, std::uint64_t>> timeouts_ GUARDED_BY(mutex_);
  std::set<std::int64_t> timers_set_ GUARDED_BY(mutex_);  // when the pending timers fire
  std::uint64_t last_ticket_ GUARDED_BY(mutex_) = 0;
  std::size_t pops_ GUARDED_BY(mutex_) = 0;
  bool released_ GUARDED_BY(mutex_) = false;
};

}  // namespace queen::broker
