// Runs an ack or a transaction, and then searches the log and the lake for the messages that the planner
// could not find, because it does no I/O.
#pragma once

#include "broker/pipeline/submitter.h"

namespace queen::broker {

// Thread-safe. `command` holds an AckCommand or a TransactionCommand. The arguments are borrowed until the
// task ends.
OutcomeTask run_ack(const Submitter& submitter, machine::Command& command);

}  // namespace queen::broker
