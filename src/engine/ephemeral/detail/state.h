// The engine's internal state. Completion callbacks are queued in `ready` and run after the mutex is
// released.
#pragma once

#include <cstdint>
#include <deque>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "ephemeral/engine.h"

namespace queen::ephemeral {
namespace detail {

using Payload = std::shared_ptr<const std::string>;

struct StoredMessage {
  Payload payload;
  std::int64_t at_us = 0;   // push time on the monotonic clock
  std::uint64_t order = 0;  // push order across the whole engine
};

// A message that was delivered to a group and is not settled yet.
struct InFlight {
  std::uint32_t deliveries = 0;
  std::uint32_t failures = 0;    // expired leases and `failed` acks; compared with the retry limit
  std::int64_t lease_until = 0;  // 0: awaiting redelivery
  bool expired = false;          // the lease expired; an ack is still accepted before redelivery
};

struct Cursor {
  std::uint64_t next = 0;                       // the first message never delivered
  std::map<std::uint64_t, InFlight> in_flight;  // by sequence number
  std::set<std::uint64_t> to_redeliver;         // unsettled messages awaiting redelivery
  std::uint64_t skipped = 0;                    // messages evicted before delivery
  std::uint64_t settled_below() const {
    return in_flight.empty() ? next : std::min(next, in_flight.begin()->first);
  }
};

class Ring;
// A queue's leases as (expiry, ring, cursor, sequence number), earliest first.
using LeaseSet = std::set<std::tuple<std::int64_t, Ring*, Cursor*, std::uint64_t>>;

struct Delivered {
  std::uint64_t seq = 0;
  std::uint32_t attempts = 0;
  Payload payload;
};
enum class SettleResult : std::uint8_t { acked, exhausted, redelivered, unknown };

// One partition of an ephemeral queue: its messages and a cursor per group. Not thread-safe.
class Ring {
 public:
  // `epoch` distinguishes this ring from earlier ones with the same name. `leases` must outlive the ring.
  Ring(std::string name, std::uint64_t epoch, LeaseSet& leases)
      : name_(std::move(name)), epoch_(epoch), leases_(leases) {}

  const std::string& name() const { return name_; }
  std::uint64_t epoch() const { return epoch_; }
  std::uint64_t head() const { return head_; }  // the sequence number of front()
  bool empty() const { return messages_.empty(); }
  std::size_t length() const { return messages_.size(); }
  std::int64_t bytes() const { return bytes_; }  // payloads only
  const StoredMessage& front() const { return messages_.front(); }
  std::map<std::string, Cursor, std::less<>>& cursors() { return cursors_; }
  const std::map<std::string, Cursor, std::less<>>& cursors() const { return cursors_; }

  void append(StoredMessage message);
  // Creates the cursor of a group that has none. It starts at the oldest message.
  Cursor& add_cursor(std::string_view group) {
    return cursors_.emplace(group, Cursor{head_, {}, {}, 0}).first->second;
  }
  Cursor* find(std::string_view group) {
    const auto at = cursors_.find(group);
    return at != cursors_.end() ? &at->second : nullptr;
  }
  // Returns the number of messages that can be delivered now.
  std::uint64_t available(const Cursor& cursor) const {
    return cursor.to_redeliver.size() + tail() - cursor.next;
  }
  // Returns the number of unsettled messages, which is all of them if `cursor` is null.
  std::uint64_t pending(const Cursor* cursor) const {
    return cursor == nullptr ? length() : cursor->in_flight.size() + tail() - cursor->next;
  }

  // Visits the payloads that take() would deliver, in order, until `visit` returns false.
  template <class Visit>
  void peek(const Cursor& cursor, const Visit& visit) const {
    for (const std::uint64_t seq : cursor.to_redeliver)
      if (!visit(*at(seq).payload)) return;
    for (std::uint64_t seq = cursor.next; seq < tail(); ++seq)
      if (!visit(*at(seq).payload)) return;
  }
  // Delivers up to `count` messages, redeliveries first. A `lease_until` of 0 settles them immediately.
  void take(Cursor& cursor, std::uint64_t count, std::int64_t lease_until, std::vector<Delivered>& out);
  // Applies an ack. The group drops the message after `failures_max` failures.
  SettleResult settle(Cursor& cursor, std::uint64_t seq, Status status, std::uint32_t failures_max);
  // Expires a lease. Returns false if the group dropped the message because it reached `failures_max`.
  bool expire(Cursor& cursor, std::uint64_t seq, std::uint32_t failures_max);
  // Removes the oldest message. If `skip` is set, groups that have not received it count it as skipped.
  StoredMessage drop_front(bool skip);
  // Returns whether every group has settled the oldest message. False if there are no groups.
  bool front_settled() const;

  std::int64_t overhead_bytes = 0;  // the memory of the ring and its cursors
  std::int64_t kept_bytes = 0;      // the same if it has readers of its own, else 0; see recount_kept()

 private:
  std::uint64_t tail() const { return head_ + messages_.size(); }
  const StoredMessage& at(std::uint64_t seq) const { return messages_[seq - head_]; }
  void end_lease(Cursor& cursor, std::uint64_t seq, InFlight& delivery);

  const std::string name_;
  const std::uint64_t epoch_;
  LeaseSet& leases_;
  std::deque<StoredMessage> messages_;
  std::uint64_t head_ = 0;  // sequence number of messages_.front()
  std::int64_t bytes_ = 0;
  std::map<std::string, Cursor, std::less<>> cursors_;  // by group
};

struct Waiter {
  std::uint64_t ticket = 0;  // pops are served in this order
  PopRequest request;
  PopDone done;
  std::optional<std::int64_t> window_until;  // end of the batching window, once it has started
};
using Waiters = std::list<Waiter>;
// The pops of one group that wait for one partition, or for any, form a line. The lines of a partition are
// adjacent, so that a push visits only those and the lines without a partition, which come first.
using LineKey = std::tuple<std::optional<std::string>, std::string>;  // partition and group
using Lines = std::map<LineKey, Waiters, std::less<>>;

struct Queue {
  QueueName name;
  bool declared = false;
  bool has_refused_reader = false;  // see check_new_partition()
  Declaration options;              // effective
  LeaseSet leases;                  // outlives the rings
  std::map<std::string, std::unique_ptr<Ring>, std::less<>> rings;
  // Non-empty rings, by the push time and order of their oldest message.
  std::set<std::tuple<std::int64_t, std::uint64_t, Ring*>> heads;
  std::map<std::string_view, Ring*> filled_rings;        // the same rings, by name
  std::set<std::pair<std::int64_t, Ring*>> empty_rings;  // empty rings, by the time they became empty
  std::map<Ring*, std::int64_t> empty_since;
  // Further empty rings, which stay for their cursors; see drop_idle_rings().
  std::set<Ring*> kept_rings;
  // The groups that have popped without a partition. They have a cursor in every ring. Any other
  // group has one only in the rings that it has named, or it would hold messages that it never reads.
  std::set<std::string, std::less<>> groups;
  std::int64_t bytes = 0, memory_bytes = 0, kept_bytes = 0;
  std::atomic<std::int64_t>* tenant_memory_bytes = nullptr;  // in State::tenants
  std::uint64_t length = 0;
  Drops drops;
  Lines waiting;
  std::vector<Lines::iterator> emptied;  // they stay until prune(), so that a loop over lines may end pops
  std::set<std::pair<std::int64_t, std::uint64_t>> wakes;  // (time, ticket) of timeouts and windows
  std::optional<std::int64_t> serve_at;  // when to serve waiters that were passed over; see try_serve()
  std::int64_t used_at = 0;
  std::optional<std::int64_t> due_at;

  Ring& oldest_ring() const { return *std::get<Ring*>(*heads.begin()); }
  // These keep empty_rings, empty_since and kept_rings in agreement.
  void mark_empty(Ring& ring, std::int64_t now_us) {
    empty_since[&ring] = now_us;
    empty_rings.emplace(now_us, &ring);
  }
  void unmark_empty(Ring& ring) {
    if (kept_rings.erase(&ring) > 0) return;
    empty_rings.erase({empty_since.at(&ring), &ring});
    empty_since.erase(&ring);
  }
};

}  // namespace detail

struct Engine::State : std::enable_shared_from_this<Engine::State> {
  using Queue = detail::Queue;
  using Ring = detail::Ring;
  struct Tenant {
    std::int64_t bytes = 0, queues = 0, kept_bytes = 0;
    std::shared_ptr<std::atomic<std::int64_t>> memory_bytes{};  // see Engine::Accounts

    bool is_out_of_memory(const TenantQuota& max) const {
      return max.memory_bytes > 0 && *memory_bytes >= max.memory_bytes;
    }
    bool may_add_queue(const TenantQuota& max) const {
      return (max.queues <= 0 || queues < max.queues) && !is_out_of_memory(max);
    }
  };
  struct WaiterRef {
    Queue* queue = nullptr;
    detail::Waiters* list = nullptr;
    detail::Waiters::iterator at;
  };
  using Ready = std::vector<UniqueFunction<void()>>;

  State(Settings with, Executor& on, Random& from, Lookup look_up, Accounts account_of)
      : settings(with),
        executor(on),
        random(from),
        lookup(std::move(look_up)),
        accounts(std::move(account_of)) {}

  const Settings settings;
  Executor& executor;
  Random& random;
  const Lookup lookup;
  const Accounts accounts;  // may be empty

  Mutex mutex;
  std::map<std::string, std::unique_ptr<Queue>, std::less<>> queues GUARDED_BY(mutex);  // by tenant and name
  std::map<std::string, Tenant, std::less<>> tenants GUARDED_BY(mutex);
  std::unordered_map<std::uint64_t, WaiterRef> parked_pops GUARDED_BY(mutex);  // parked pops, by ticket
  std::set<std::pair<std::int64_t, Queue*>> due GUARDED_BY(mutex);
  std::optional<std::int64_t> armed_at GUARDED_BY(mutex);
  std::int64_t memory_bytes GUARDED_BY(mutex) = 0;
  std::int64_t kept_bytes GUARDED_BY(mutex) = 0;  // the part that no pop and no timeout frees
  std::uint64_t order GUARDED_BY(mutex) = 0, tickets GUARDED_BY(mutex) = 0;
  std::uint64_t declarations GUARDED_BY(mutex) = 0;  // incremented on each change, to detect a stale lookup
  Drops drops GUARDED_BY(mutex);
  bool released GUARDED_BY(mutex) = false;
  Ready ready GUARDED_BY(mutex);

  std::int64_t now() { return executor.clock().mono_us(); }
  static std::string key_of(std::string_view tenant, std::string_view queue) {
    return std::string(tenant) + std::string(queue);
  }

  // Defined in state.cc: queues, memory accounting and deadlines.
  Queue* find(const QueueName& name) REQUIRES(mutex);
  // Releases the mutex temporarily to look up the declaration.
  std::expected<Queue*, CapacityError> find_or_create(const QueueName& name, const TenantQuota& max)
      REQUIRES(mutex);
  Queue& create(const QueueName& name, const std::optional<Declaration>& declared) REQUIRES(mutex);
  void erase(Queue& queue) REQUIRES(mutex);
  void account(Queue& queue, std::int64_t bytes) REQUIRES(mutex);
  Ring& ring_of(Queue& queue, std::string_view partition) REQUIRES(mutex);
  void erase_empty_ring(Queue& queue, Ring& ring) REQUIRES(mutex);
  // Creates the cursors of the pop's group in the partitions that it reads, if there is memory for them.
  std::optional<CapacityError> register_group(Queue& queue, const PopRequest& request, const TenantQuota& max)
      REQUIRES(mutex);
  // Returns an error if a push may not create `partition`.
  std::optional<CapacityError> check_new_partition(const Queue& queue, std::string_view partition,
                                                   const TenantQuota& max) const REQUIRES(mutex);
  // Gives the group a cursor in every partition, present and future.
  void register_everywhere(Queue& queue, const std::string& group) REQUIRES(mutex);
  detail::Cursor& cursor_of(Queue& queue, Ring& ring, std::string_view group) REQUIRES(mutex);
  void append(Queue& queue, Ring& ring, detail::Payload payload, std::int64_t now_us) REQUIRES(mutex);
  void drop(Queue& queue, Ring& ring, bool skip) REQUIRES(mutex);
  void free_settled(Queue& queue, Ring& ring) REQUIRES(mutex);
  void count_retry_drop(Queue& queue) REQUIRES(mutex);
  // Drops messages past their TTL and expires overdue leases.
  void expire_overdue(Queue& queue, std::int64_t now_us) REQUIRES(mutex);
  // Recomputes the queue's next deadline. Must be called after every change to the queue.
  void reschedule(Queue& queue) REQUIRES(mutex);
  void run_due() REQUIRES(mutex);

  // Defined in waiting.cc: delivery and parked pops.
  // Returns the cumulative message_bytes() of the pop's batch, one per message.
  std::vector<std::uint64_t> measure(Queue& queue, const PopRequest& request, Ring* only) REQUIRES(mutex);
  Batch take(Queue& queue, const PopRequest& request, std::int64_t now_us, Ring* only) REQUIRES(mutex);
  std::uint64_t available(Queue& queue, const PopRequest& request, Ring* only) REQUIRES(mutex);
  void park(Queue& queue, PopRequest request, PopDone done, std::uint64_t ticket) REQUIRES(mutex);
  // Serves pops that wait for `changed`, or for any partition when it is null.
  void serve(Queue& queue, Ring* changed, std::int64_t now_us) REQUIRES(mutex);
  // Serves up to two lines of one group together, the oldest pop first. Call prune() afterwards.
  void serve_lines(Queue& queue, detail::Waiters* one, detail::Waiters* other, Ring* changed,
                   std::int64_t now_us) REQUIRES(mutex);
  // Like serve_lines(), for `line` and the pops of its group that wait for any partition.
  void serve_line(Queue& queue, detail::Waiters& line, std::int64_t now_us) REQUIRES(mutex);
  // Serves the waiters that were passed over for a pop that has now come back with a reservation.
  void resume_group(Queue& queue, std::string_view group, std::int64_t now_us) REQUIRES(mutex);
  bool try_serve(Queue& queue, detail::Waiter& waiter, Ring* changed, std::int64_t now_us) REQUIRES(mutex);
  void complete(const WaiterRef& ref, Batch batch) REQUIRES(mutex);
  void unpark(const WaiterRef& ref) REQUIRES(mutex);
  void prune(Queue& queue) REQUIRES(mutex);
  void wake(Queue& queue, std::int64_t now_us) REQUIRES(mutex);

 private:
  void account_kept(Queue& queue, std::int64_t bytes) REQUIRES(mutex);
  // Must be called when the ring gains a cursor, or the queue a group that reads every partition.
  void recount_kept(Queue& queue, Ring& ring) REQUIRES(mutex);
  // Returns an error if the pop needs a cursor that would be kept, and those have used up their share.
  std::optional<CapacityError> check_kept_share(const Queue& queue, const PopRequest& request,
                                                const TenantQuota& max) const REQUIRES(mutex);
  void arm() REQUIRES(mutex);
  bool is_idle(const Queue& queue, std::int64_t now_us) const REQUIRES(mutex);
  void drop_idle_rings(Queue& queue, std::int64_t now_us) REQUIRES(mutex);
};

namespace detail {

// Locks the engine. On destruction, unlocks it and then runs the callbacks queued in the meantime.
class THREAD_SAFETY(scoped_lockable) EngineLock {
 public:
  explicit EngineLock(Engine::State& state) THREAD_SAFETY(acquire_capability(state.mutex)) : state_(state) {
    state.mutex.lock();
  }
  EngineLock(const EngineLock&) = delete;
  EngineLock& operator=(const EngineLock&) = delete;
  ~EngineLock() THREAD_SAFETY(release_capability()) {
    auto callbacks = std::exchange(state_.ready, {});
    state_.mutex.unlock();
    for (auto& one : callbacks) one();
  }

 private:
  Engine::State& state_;
};

}  // namespace detail

}  // namespace queen::ephemeral
