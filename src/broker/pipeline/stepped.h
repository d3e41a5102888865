// Requests that take several log entries, so that other commands run in between. The result is the total of
// the steps, or the first error. Completed steps are not undone; repeating the request continues it.
// Thread-safe.
#pragma once

#include "broker/pipeline/submitter.h"
#include "broker/write_service.h"

namespace queen::broker {

class Reads;

// Each takes the command of its name.
OutcomeTask seek(const Submitter& submitter, machine::Command command);
OutcomeTask subscribe(const Submitter& submitter, machine::Command command);
OutcomeTask delete_queue(const Submitter& submitter, machine::Command command);
OutcomeTask delete_dead_letters(const Submitter& submitter, machine::Command command);
OutcomeTask purge(const Submitter& submitter, machine::Command command);
OutcomeTask erase_entity(const Submitter& submitter, machine::Command command);
// Reads the head message from the log if it becomes a dead letter.
OutcomeTask unblock(const Submitter& submitter, Reads& reads, machine::Command command);
// Ends after five seconds even if the purge is not done.
OutcomeTask purge_tenant(const Submitter& submitter, machine::Command command);

Task<RequestResult<GroupDeleted>> delete_group(const Submitter& submitter, std::string tenant,
                                               GroupDeletion deletion);

}  // namespace queen::broker
