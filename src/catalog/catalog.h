// Serves the routes under /api/v1/lake and the Iceberg REST catalog.
#pragma once

#include <memory>

#include "api/api.h"

namespace queen::sink {
class SinkManager;
}

namespace queen::catalog {

// Returns the handlers for ApiSettings::lake, and makes the brokers report this node's sinks to the other
// nodes. `sinks` is null if the node runs none; otherwise it must exist until the brokers have stopped.
std::shared_ptr<api::LakeHandlers> make_handlers(const api::RaftGroups& groups,
                                                 const sink::SinkManager* sinks);

}  // namespace queen::catalog
