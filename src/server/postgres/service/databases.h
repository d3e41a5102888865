// The sessions of a node's connectors with real servers.
#pragma once

#include "postgres/pq/network.h"
#include "postgres/service/service.h"

namespace queen::postgres {

// `network` outlives the result.
std::unique_ptr<Databases> make_databases(Network& network);

}  // namespace queen::postgres
