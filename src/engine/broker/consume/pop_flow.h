// Runs a pop: claims messages, waits if there are none, reads them, and releases what was not delivered.
//
//     watch -> claim -+-> claims: read the messages -> shorten the leases to what was read -> respond
//       ^             +-> none:   park (pop_waiters.h) -+-> the deadline is near: respond empty
//       +------------- a wake-up or the recheck time ---+
//
// Only the planner decides what a pop gets. A claim is a command, which leases ranges of offsets in an entry.
// The messages are read afterwards, from memory, the log or the lake. What cannot be read, does not fit the
// response budget or has lost its client is released again, so that it does not wait for the lease to expire.
// The claim of a filtered group takes several commands, with a scan between each two (filter_scans.h).
//
// A long poll must not sleep while its group has a message to claim, yet waking every pop for every entry
// would cost a command each. So an applied entry wakes only about as many pops of a group as it has ready
// partitions, and these rules keep the wake-up from being lost:
// - A pop watches for wake-ups before it claims, so one that arrives during the claim ends its wait at once.
// - A pop that has claimed wakes the next pop of its group if more partitions are ready.
// - A woken pop whose claim fails, or that leaves without claiming, passes the wake-up on. Otherwise the
//   message would wait for the next entry while the other pops of the group sleep.
// - No entry is written when a lease or a delay ends. The planner therefore tells an empty pop when to try
//   again, and an entry that starts a lease or delay sets a timer for the pops that are already parked.
//
// A wake-up too many is harmless: the pop claims nothing and parks again. A group with a rate or concurrency
// limit is called paced here; see docs/internals/pacing.md.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/mutex.h"
#include "broker/broker.h"
#include "broker/cold/cold_lake.h"
#include "broker/consume/filter_scans.h"
#include "broker/consume/pop_waiters.h"
#include "broker/consume/recent_messages.h"
#include "broker/health.h"
#include "broker/pipeline/submitter.h"
#include "query/read/reader.h"

namespace queen::broker {

// Counts expired leases by consumer group, and logs messages whose lease expires repeatedly.
// Thread-safe.
class ExpiryStats {
 public:
  explicit ExpiryStats(Logger log) : log_(std::move(log)) {}

  // Counts one expired lease, which the new lease `claim` has replaced.
  void record(const std::string& tenant, const std::string& queue, const std::string& group,
              const machine::PopClaim& claim);
  std::vector<Health::ExpiredLeases> list() const;

 private:
  struct Counts {
    std::uint64_t all = 0, repeated = 0;
  };

  Logger log_;
  mutable Mutex mutex_;
  std::map<std::tuple<std::string, std::string, std::string>, Counts> counts_
      GUARDED_BY(mutex_);  // expired leases by tenant, queue and group
};

// Runs the pops of one replica, including long polls. Thread-safe.
class PopFlow {
 public:
  // The referenced objects must outlive the PopFlow. `log_time_offset_us` returns log time (the clock that
  // stamps entries) minus wall time.
  PopFlow(const Submitter& submitter, const query::Reader& reader,
          std::function<std::int64_t()> log_time_offset_us)
      : submitter_(submitter),
        context_(submitter.context()),
        reader_(reader),
        log_time_offset_us_(std::move(log_time_offset_us)) {}
  // NOLINTNEXTLINE(bugprone-exception-escape): throws only when out of memory
  ~PopFlow() { release_parked(); }

  // Leases messages and reads them; with `wait`, waits for messages (see WriteService::pop()). `command` has
  // the deadline, and is borrowed until the task ends.
  Task<RequestResult<PopResponse>> pop(machine::Command& command, bool wait, PopClient client);
  void release(const std::string& tenant, const std::string& group, Uuid lease_id,
               const PopResponse& response);
  void release_parked() { waiters_.release_all(); }
  // Retries the waiting pops of the queues that the commands in `batch` push to, so that one log entry can
  // both store a message and lease it. Returns true if it submitted a pop.
  bool wake_for(std::span<const Pending> batch);
  // Retries the queue's waiting pops that may get messages, after an entry has changed the queue. Pops that
  // wait for a single partition are left to wake_pinned().
  void wake(const QueueName& name);
  // Sets a timer that retries the queue's waiting pops at `timestamp_us`, in the clock that stamps log
  // entries. Pops that wait for a single partition are left to wake_pinned().
  void wake_at(const QueueName& name, std::int64_t timestamp_us);
  // Retries the pops that wait for a single partition (pinned pops) and that `wake_ups` cover. The caller may
  // skip this unless has_pinned() is true.
  void wake_pinned(std::span<const WakeUp> wake_ups);
  bool has_pinned() const { return waiters_.has_pinned(); }
  // Keeps the messages of an applied entry in memory, if this node is serving pops.
  void on_appended(std::span<const qlog::MessageToWrite> records);

  Health::Claims claims() const { return {claims_.cold, claims_.from_memory, claims_.from_log}; }
  std::uint64_t recent_bytes() const { return recent_.bytes(); }
  std::vector<ParkedPops> parked() const { return waiters_.parked(); }
  std::size_t waiting() const { return waiters_.waiting(); }
  // Returns expired leases by group. An expiry is counted when the partition is next claimed.
  std::vector<Health::ExpiredLeases> expired_leases() const { return expiries_.list(); }

 private:
  Task<RequestResult<PopResponse>> claim_and_deliver(PopCall& pop, machine::Command& command, bool wait);
  OutcomeTask scan_and_claim(const PopCall& pop, machine::Command& command, bool wait,
                             machine::Outcome asked);
  // wait_for_messages() and deliver() return nullopt if the pop should try again to lease messages.
  Task<std::optional<PopResponse>> wait_for_messages(PopCall& pop, const machine::PopCommand& body,
                                                     std::uint64_t wakes_before,
                                                     const machine::PopOutcome& outcome);
  Task<std::optional<RequestResult<PopResponse>>> deliver(const PopCall& pop, machine::PopCommand& body,
                                                          machine::PopOutcome& outcome);
  PopResponse read_claims(const PopCall& pop, Uuid lease_id, machine::PopOutcome& outcome,
                          const RecentMessages::Copy& recent, ColdLake::Claimed from_lake);
  Task<PopResponse> read_messages(const PopCall& pop, Uuid lease_id, machine::PopOutcome& outcome);
  bool should_queue_up(const PopCall& pop) const;
  std::optional<std::int64_t> paced_until(const PopCall& pop, const machine::PopCommand& body) const;
  std::int64_t log_time_us() const { return context_.clock.wall_us() + log_time_offset_us_(); }
  Task<RequestResult<void>> dead_letter_exhausted(const PopCall& pop, const machine::PopCommand& body,
                                                  const PopResponse& response);
  void count_claims(const PopCall& pop, const machine::PopOutcome& outcome);
  bool may_claim(const PopCall& pop) const { return context_.clock.mono_us() < pop.stop_claiming_at; }
  bool should_give_up(const PopCall& pop) const;
  bool may_claim_after(const PopCall& pop, PopWake why) const;
  bool should_park(const PopCall& pop, const machine::PopOutcome& outcome) const;
  std::int64_t mono_at(std::int64_t timestamp_us, std::int64_t margin_us) const;
  void pass_wake_on(const PopCall& pop);
  void wake_ready(const QueueName& name, const std::string& group, std::size_t count_max);

  const Submitter& submitter_;
  const ReplicaContext& context_;
  const query::Reader& reader_;
  const std::function<std::int64_t()> log_time_offset_us_;
  PopWaiters waiters_{*context_.threads.timers};
  FilterScans scans_{submitter_, reader_};
  RecentMessages recent_{context_.settings.recent_bytes_max, *context_.threads.timers};
  std::atomic<std::int64_t> last_pop_mono_us_{INT64_MIN};  // when the last pop ended
  struct {
    std::atomic<std::uint64_t> cold, from_memory, from_log;
  } claims_;
  ExpiryStats expiries_{context_.log};
};

}  // namespace queen::broker
