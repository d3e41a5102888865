// DELETE /api/v1/resources/tenant: removes all data of a tenant.
#pragma once

#include "api/common/context.h"

namespace queen::api {

void handle_tenant_purge(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
