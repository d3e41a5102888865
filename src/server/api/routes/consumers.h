// The consumers of all nodes, for the routes that explain why messages wait.
#pragma once

#include "api/context.h"
#include "broker/consume/consumers.h"

namespace queen::api {

// Merges the lists of all nodes. Call it on an admin thread; it ends like gather().
Task<broker::ConsumerList> cluster_consumers(Context& context, broker::ConsumerQuery query);

}  // namespace queen::api
