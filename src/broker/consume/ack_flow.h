// Runs an ack or a transaction, and then searches the log and the lake for the messages that the planner
// could not find, because it does no I/O.
#pragma once

#include "broker/pipeline/submitter.h"

namespace queen::broker {

// Thread-safe.
class AckFlow {
 public:
  // `submitter` outlives it.
  explicit AckFlow(const Submitter& submitter) : submitter_(submitter) {}

  // `command` holds an AckCommand or a TransactionCommand, and is borrowed until the task ends.
  OutcomeTask ack(machine::Command& command);

 private:
  const Submitter& submitter_;
};

}  // namespace queen::broker
