// Runs a pop: claims messages, waits if there are none, reads them, and releases what was not delivered.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "base/async/pool.h"
#include "broker/consume/ack_flow.h"
#include "broker/consume/lease_expiry_stats.h"
#include "broker/consume/pop_waiters.h"
#include "broker/pipeline/command_queue.h"
#include "broker/pipeline/submit.h"
#include "broker/query/reads.h"

namespace queen::broker {

// Thread-safe.
class PopFlow {
 public:
  // The references outlive the flow.
  struct Parts {
    Submit submit;                                     // without admission control
    std::function<std::int64_t()> log_time_offset_us;  // log time minus wall time
    AckFlow& acks;
    Reads& reads;
    ResponseBudget& responses;
    Pool& readers;
    Executor& timers;
    Clock& clock;
    Random& random;
  };
  PopFlow(const Parts& parts, Logger log)
      : submit_(parts.submit),
        log_time_offset_us_(parts.log_time_offset_us),
        acks_(parts.acks),
        reads_(parts.reads),
        responses_(parts.responses),
        readers_(parts.readers),
        timers_(parts.timers),
        clock_(parts.clock),
        random_(parts.random),
        expiries_(std::move(log)) {}

  std::uint64_t pop(machine::Command command, bool wait, std::int64_t deadline_mono_us,
                    Callback<PopResponse> done);
  void cancel(std::uint64_t id);
  void release(const std::string& tenant, const std::string& group, Uuid lease_id,
               const PopResponse& response);
  void release_parked();
  // Retries parked pops of the queues that `batch` pushes to, so that the entry that stores a message can
  // also lease it. Returns true if it submitted a pop.
  bool wake_for(std::span<const Pending> batch);
  // Retries the queue's parked pops that may get messages, after an entry has changed the queue.
  void wake(const QueueName& name);
  // Retries the queue's parked pops at the given log time.
  void wake_at(const QueueName& name, std::int64_t timestamp_us);
  // Counts claims whose first message's append row had been evicted from RAM.
  std::uint64_t cold_claims() const { return cold_claims_.load(std::memory_order_relaxed); }
  std::vector<ParkedPops> parked() const { return waiters_.parked(); }
  std::size_t waiting() const { return waiters_.waiting(); }
  // Returns expired leases by group. An expiry is counted when the partition is next claimed.
  std::vector<Health::ExpiredLeases> expired_leases() const { return expiries_.list(); }

 private:
  void attempt(const PopPtr& pop);
  void on_outcome(const PopPtr& pop, std::uint64_t wakes_before, RequestResult<machine::Outcome> outcome);
  void park_or_end(const PopPtr& pop, std::uint64_t wakes_before, const machine::PopOutcome& outcome);
  void load_evicted_rows(const PopPtr& pop, machine::PopOutcome outcome);
  PopResponse read_claims(const PopCall& pop, machine::PopOutcome outcome);
  void deliver(const PopPtr& pop, machine::PopOutcome outcome);
  machine::AckCommand take_exhausted(const machine::PopCommand& pop, PopResponse& response);
  void complete(const PopPtr& pop, PopResponse response);
  static machine::ReleaseCommand trim_claims(const machine::PopCommand& pop, const PopResponse& response);
  void on_trimmed(const PopPtr& pop, PopResponse response, const RequestResult<machine::Outcome>& outcome);
  void count_claims(const PopCall& pop, const machine::PopOutcome& outcome);
  std::int64_t mono_at(std::int64_t timestamp_us) const;
  void finish(const PopPtr& pop, RequestResult<PopResponse> response);
  void give_up(const PopPtr& pop, RequestResult<PopResponse> response);
  void wake_ready(const QueueName& name, const std::string& group, std::size_t count_max);
  bool wake_oldest(const QueueName& name, const std::string& group, std::size_t count);
  void wake_next(const QueueName& name, const std::string& group);
  void wake_pinned(const QueueName& name);
  static PopResponse empty_response(const machine::PopOutcome& outcome);

  const Submit submit_;
  const std::function<std::int64_t()> log_time_offset_us_;
  AckFlow& acks_;
  Reads& reads_;
  ResponseBudget& responses_;
  Pool& readers_;
  Executor& timers_;
  Clock& clock_;
  Random& random_;
  PopWaiters waiters_;
  std::atomic<std::uint64_t> next_id_{1};
  std::atomic<std::uint64_t> cold_claims_{0};
  ExpiryStats expiries_;
};

}  // namespace queen::broker
