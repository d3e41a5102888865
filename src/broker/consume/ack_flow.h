// Runs an ack or a transaction. Below kDeadLetterInLogVersion, it first reads the messages that it may
// dead-letter, because the planner does no I/O.
#pragma once

#include <deque>
#include <mutex>

#include "broker/pipeline/submitter.h"
#include "broker/query/reads.h"

namespace queen::broker {

// Thread-safe.
class AckFlow {
 public:
  // The arguments outlive it.
  AckFlow(const Submitter& submitter, Reads& reads) : submitter_(submitter), reads_(reads) {}

  // `command` holds an AckCommand or a TransactionCommand, and is borrowed until the task ends.
  OutcomeTask ack(machine::Command& command);

 private:
  Task<Status> fill_in_turn(machine::Command& command);

  const Submitter& submitter_;
  Reads& reads_;
  std::mutex mutex_;                     // guards everything below
  bool filling_ = false;                 // a request is loading its payloads
  std::deque<Completer<void>> waiting_;  // for their turn to do so
};

}  // namespace queen::broker
