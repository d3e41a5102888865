// The settings of a node's connectors.
#pragma once

#include <cstddef>

#include "postgres/pq/network.h"

namespace queen::config {
class Reader;
}

namespace queen::postgres {

struct Settings {
  std::size_t connectors_max = 256;  // of one tenant
  std::size_t tenant_connections_max = 16;
  NetworkSettings network = {};
};

Settings read_settings(config::Reader& in);

}  // namespace queen::postgres
