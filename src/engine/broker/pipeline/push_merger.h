// Submits the small pushes that one turn of an HTTP worker has read as one command, so that they share one
// admission, one hand-over to the planner and one hand-over back.
//
// Why each push stays its own:
//
// - Grants, quotas and input were checked for each request before it came here.
// - A merged command has one batch of each push, and no two for the same partition. The planner treats each
//   batch by itself, and reports an outcome for each.
// - If the planner rejects the command, as when one queue is full, it has changed nothing. Nor has it after
//   `retry`, as when the ids of one partition cannot be looked up. Each push is then submitted alone, so only
//   the one at fault fails.
// - Any other error is about the node or the log, and would have befallen each.
// - The command is submitted when the thread's WakeBatch ends. The planner would not have been woken earlier.
#pragma once

#include "broker/pipeline/submitter.h"

namespace queen::broker {

// Returns whether `command`, a push, is small enough and carries nothing that applies to a whole command.
bool is_mergeable(const machine::Command& command);

// Requires is_mergeable(command). `submitter` and `command` are borrowed until `done` is called or destroyed,
// and `command` is consumed. A rejection by the planner is an error. Thread-safe.
void submit_merged(const Submitter& submitter, machine::Command& command,
                   Callback<machine::PushOutcome> done);

}  // namespace queen::broker
