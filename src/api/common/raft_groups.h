// Each Raft group has a context of its own, and a request normally runs in that of its tenant. These helpers
// are for the routes that concern the whole node. Call them before the handler returns.
#pragma once

#include "api/common/context.h"

namespace queen::api {

std::size_t group_count(const Context& context);
// Returns the context of the group that `tenant` belongs to.
SharedContext context_of_tenant(const SharedContext& context, std::string_view tenant);

// Runs `handler` in all groups at once. Responds when all have: with the first error, or else as group 0 did.
void run_in_every_group(const SharedContext& context, Inbound inbound, RouteHandler handler);
template <RouteHandler handler>
void in_every_group(const SharedContext& context, Inbound inbound) {
  run_in_every_group(context, std::move(inbound), handler);
}

// Runs `handler` in the group that the query parameter `group` names, by default 0.
void run_in_named_group(const SharedContext& context, Inbound inbound, RouteHandler handler);
template <RouteHandler handler>
void in_named_group(const SharedContext& context, Inbound inbound) {
  run_in_named_group(context, std::move(inbound), handler);
}

}  // namespace queen::api
