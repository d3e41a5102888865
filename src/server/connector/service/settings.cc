#include "connector/service/settings.h"

#include "config/reader.h"

namespace queen::connector {

Settings read_settings(config::Reader& in) {
  Settings out;
  in.integer(out.connectors_max, "QUEEN_CONNECTORS_MAX", {0, 4096},
             "The most connectors that one tenant may have. With 0, none can be added.");
  in.integer(
      out.tenant_connections_max, "QUEEN_CONNECTORS_TENANT_CONNECTIONS", {0, 65'536},
      "The most connections that the connectors of a tenant's keys and tokens may need "
      "together: two for a source, one for each worker of a sink, and the concurrency of an HTTP delivery.");
  return out;
}

}  // namespace queen::connector
