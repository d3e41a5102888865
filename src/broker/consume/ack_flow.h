// Runs an ack or a transaction: submits it, and resubmits it if the planner needs append rows that were
// evicted from RAM. Below kDeadLetterInLogVersion, it first reads the messages that it may dead-letter.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>

#include "base/async/pool.h"
#include "broker/pipeline/core.h"
#include "broker/query/reads.h"

namespace queen::broker {

// Thread-safe.
class AckFlow {
 public:
  using Done = Callback<machine::Outcome>;
  // `admit` submits a command through the disk watermark and admission control.
  // `payload_bytes_max` limits the messages that one request may read.
  AckFlow(std::function<void(Pending)> admit, Reads& reads, Pool& readers, std::uint64_t entry_bytes_max,
          std::uint64_t payload_bytes_max);

  // Returns whether ack() reads the store and the log for `command` before it submits it.
  bool reads_payloads(machine::Command& command) const;

  // `command` must hold an AckCommand or a TransactionCommand.
  void ack(machine::Command command, Done done);

 private:
  struct Call;
  using CallPtr = std::shared_ptr<Call>;  // owned by the pending step

  void fill_in_turn(CallPtr call);
  void fill_next();
  void fill_and_submit(const CallPtr& call);
  void submit(const CallPtr& call);
  void on_outcome(const CallPtr& call, RequestResult<machine::Outcome> outcome);
  void load_evicted_rows(const CallPtr& call, const machine::Outcome& outcome);
  void look_back(const CallPtr& call, RequestResult<machine::Outcome> outcome);

  const std::function<void(Pending)> admit_;
  Reads& reads_;
  Pool& readers_;
  const std::uint64_t entry_bytes_max_;
  const std::uint64_t payload_bytes_max_;  // of the dead letters of one request
  std::mutex mutex_;                       // guards filling_
  std::deque<CallPtr> filling_;            // the first is loading its payloads, and the others wait
};

}  // namespace queen::broker
