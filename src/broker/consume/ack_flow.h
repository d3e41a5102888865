// Runs an ack or a transaction, and then searches the log and the lake for the messages that the planner
// could not find, because it does no I/O.
#pragma once

#include "broker/pipeline/submitter.h"
#include "broker/read/reader.h"

namespace queen::broker {

// Thread-safe.
class AckFlow {
 public:
  // The arguments outlive it.
  AckFlow(const Submitter& submitter, Reads& reads) : submitter_(submitter), reads_(reads) {}

  // `command` holds an AckCommand or a TransactionCommand, and is borrowed until the task ends.
  OutcomeTask ack(machine::Command& command);

 private:
  const Submitter& submitter_;
  Reads& reads_;
};

}  // namespace queen::broker
