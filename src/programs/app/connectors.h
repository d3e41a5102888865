// The parts that run a node's PostgreSQL connectors, in the order in which they outlive each other.
#pragma once

#include "app/settings.h"
#include "postgres/service/databases.h"
#include "postgres/service/hooks.h"

namespace queen::app {

struct Connectors {
  // The references outlive it. `plans` is null without the proxy.
  Connectors(const NodeSettings& settings, Clock& clock, Random& random, LogSink& log, postgres::Plans* plans)
      : network(settings.connectors.network, clock),
        service({.executor = network.executor(),
                 .random = random,
                 .databases = *databases,
                 .cipher = settings.cipher.get(),
                 .plans = plans,
                 .log = Logger(log, "postgres"),
                 .node = settings.api.node_id,
                 .row_bytes_max = settings.connectors.network.row_bytes_max}) {}

  postgres::Network network;
  const std::unique_ptr<postgres::Databases> databases = postgres::make_databases(network);
  postgres::Service service;
  const postgres::Hooks hooks{service};
};

}  // namespace queen::app
