// Keeps a change of QUEEN_TENANT_GROUPS from hiding a tenant's data.
#pragma once

#include "broker/settings.h"
#include "store/view.h"

namespace queen::broker {

// Checks at startup that none of Settings::moved_tenants has rows in `store` or occurs in an entry that
// `store` does not include yet. Errors: invalid (one has; the text is for the operator), corrupt,
// unavailable.
Status check_moved_tenants(const Settings& settings, const store::View& store, qlog::QueueLogs& logs);

}  // namespace queen::broker
