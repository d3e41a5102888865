// Deletes a queue in steps of one log entry each, so that other commands run in between.
#pragma once

#include "broker/pipeline/submit.h"

namespace queen::broker {

// Runs a QueueDeleteCommand to completion and reports the last step's outcome, or the first error. Completed
// steps are not undone; repeating the request continues the deletion.
void delete_queue(Submit submit, machine::Command first, Clock& clock, Random& random,
                  Callback<machine::Outcome> done);

}  // namespace queen::broker
