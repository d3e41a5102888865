// A pop from the call to the answer: claim, park, claim again, read, hand back.
#pragma once

#include <atomic>
#include <memory>
#include <utility>
#include <vector>

#include "base/async/pool.h"
#include "broker/consume/ack_flow.h"
#include "broker/consume/lease_expiry_stats.h"
#include "broker/consume/pop_waiters.h"
#include "broker/pipeline/core.h"
#include "broker/query/reads.h"

namespace queen::broker {

// Thread-safe.
class PopFlow {
 public:
  // All outlive the flow.
  struct Parts {
    Core& core;
    AckFlow& acks;
    Reads& reads;
    Pool& readers;
    Executor& timers;
    Clock& clock;
    Random& random;
  };
  PopFlow(const Parts& parts, Logger log)
      : core_(parts.core),
        acks_(parts.acks),
        reads_(parts.reads),
        readers_(parts.readers),
        timers_(parts.timers),
        clock_(parts.clock),
        random_(parts.random),
        expiries_(std::move(log)) {}

  std::uint64_t pop(machine::Command command, bool wait, std::int64_t deadline_mono_us,
                    Callback<PopResponse> done);
  void cancel(std::uint64_t id);
  void release(const std::string& tenant, const std::string& group, Uuid lease_id, const PopResponse& answer);
  void release_parked();
  // Something of the queue may be deliverable now, or will be at that stamp.
  void wake(const QueueName& name);
  void wake_at(const QueueName& name, std::int64_t stamp_us);
  // Claims that began with a message whose append row has left RAM (CE-8).
  std::uint64_t cold_claims() const { return cold_claims_.load(std::memory_order_relaxed); }
  std::vector<ParkedPops> parked() const { return waiters_.parked(); }
  std::size_t waiting() const { return waiters_.waiting(); }
  // Leases that ran out, by group: counted when somebody claims the partition next (HD-38).
  std::vector<Health::ExpiredLeases> expired_leases() const { return expiries_.list(); }

 private:
  void attempt(const PopPtr& pop);
  void on_outcome(const PopPtr& pop, std::uint64_t wakes_before, RequestResult<machine::Outcome> outcome);
  void park_or_end(const PopPtr& pop, std::uint64_t wakes_before, const machine::PopOutcome& outcome);
  void ask_log(const PopPtr& pop, machine::PopOutcome outcome);
  void deliver(const PopPtr& pop, machine::PopOutcome outcome);
  machine::AckCommand take_exhausted(const machine::PopCommand& pop, PopResponse& answer);
  void complete(const PopPtr& pop, PopResponse answer);
  static machine::ReleaseCommand ends_of(const machine::PopCommand& pop, const PopResponse& answer);
  void hand_out(const PopPtr& pop, PopResponse answer, const RequestResult<machine::Outcome>& outcome);
  void count_claims(const PopCall& pop, const machine::PopOutcome& outcome);
  std::int64_t mono_at(std::int64_t stamp_us) const;
  void finish(const PopPtr& pop, RequestResult<PopResponse> answer);
  void wake_next(const PopCall& gone);
  static PopResponse empty_answer(const machine::PopOutcome& outcome);

  Core& core_;
  AckFlow& acks_;
  Reads& reads_;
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
