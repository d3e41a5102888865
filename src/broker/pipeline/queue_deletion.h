// Deletes a queue in steps of one log entry each, so that other commands run in between.
#pragma once

#include "broker/pipeline/submit.h"

namespace queen::broker {

// Runs a QueueDeleteCommand to its end: the answer is that of the last step, or the first refusal. What the
// steps before a refusal removed stays removed; the same call goes on.
void delete_queue(Submit submit, machine::Command first, Clock& clock, Random& random,
                  Callback<machine::Outcome> done);

}  // namespace queen::broker
