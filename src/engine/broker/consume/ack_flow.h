// Runs an ack or a transaction. The planner does no I/O, so it cannot find acknowledged messages whose rows
// are evicted; those are then searched in the log and the lake.
#pragma once

#include "broker/pipeline/submitter.h"

namespace queen::broker {

// Submits `command`, an AckCommand or a TransactionCommand, and returns its outcome. Thread-safe. The
// arguments are borrowed until the task ends.
OutcomeTask run_ack(const Submitter& submitter, machine::Command& command);

}  // namespace queen::broker
