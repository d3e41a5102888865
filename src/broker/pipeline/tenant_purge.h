// Purges a tenant in steps of one log entry each, so that other commands run in between.
#pragma once

#include "broker/pipeline/submit.h"
#include "store/store.h"

namespace queen::broker {

// Repeats a TenantPurgeCommand until it is done or five seconds have passed, and reports the steps as one
// outcome, or the first error. Completed steps are not undone; repeating the request continues the purge.
// Fails with `retry` while a member of the cluster runs a release that cannot purge.
struct PurgeParts {
  Submit submit;
  const store::Store& store;
  Clock& clock;
  Random& random;
};
void purge_tenant(PurgeParts parts, machine::Command command, Callback<machine::Outcome> done);

}  // namespace queen::broker
