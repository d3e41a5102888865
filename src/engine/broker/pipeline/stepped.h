// Requests that take several log entries, so that other commands run in between. The result is the total of
// the steps, or the first error. Completed steps are not undone; repeating the request continues it.
// Thread-safe.
#pragma once

#include "broker/pipeline/submitter.h"
#include "broker/write_service.h"

namespace queen::broker {

// Returns whether the command is a machine::SteppedCommand.
bool has_steps(const machine::Command& command);
// Submits the steps of such a command, as its own header describes them.
OutcomeTask run_steps(const Submitter& submitter, machine::Command command);

// Splits the ids of a DeadLetterDeleteCommand, which may be more than fit in one entry.
OutcomeTask delete_dead_letters(const Submitter& submitter, machine::Command command);
// Reads the head message if it becomes a dead letter.
OutcomeTask unblock(const Submitter& submitter, machine::Command command);

Task<RequestResult<GroupDeleted>> delete_group(const Submitter& submitter, std::string tenant,
                                               GroupDeletion deletion);

}  // namespace queen::broker
