// Requests that take several log entries, so that other commands run in between. The result is the total of
// the steps, or the first error. Completed steps are not undone; repeating the request continues it.
// Thread-safe.
#pragma once

#include "broker/pipeline/submitter.h"
#include "broker/write_service.h"

namespace queen::broker {

// Returns whether the command is of a kind that runs in several steps, each with its own log entry (a
// machine::SteppedCommand).
bool has_steps(const machine::Command& command);
// Submits a command that takes several log entries (a machine::SteppedCommand) again and again until it has
// no more steps. The header file of each such command describes its steps.
OutcomeTask run_steps(const Submitter& submitter, machine::Command command);

// Runs a DeadLetterDeleteCommand in several entries, because its ids may not fit in one.
OutcomeTask delete_dead_letters(const Submitter& submitter, machine::Command command);
// Runs an UnblockCommand, which gets a partition past the message that blocks its delivery. If that message
// is to become a dead letter, reads it and submits the command again with it.
OutcomeTask unblock(const Submitter& submitter, machine::Command command);

Task<RequestResult<GroupDeleted>> delete_group(const Submitter& submitter, std::string tenant,
                                               GroupDeletion deletion);

}  // namespace queen::broker
