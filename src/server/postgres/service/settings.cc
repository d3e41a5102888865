#include "postgres/service/settings.h"

#include "config/reader.h"

namespace queen::postgres {

Settings read_settings(config::Reader& in) {
  Settings out;
  in.section("PostgreSQL connectors");
  in.integer(out.connectors_max, "QUEEN_CONNECTORS_MAX", {0, 4096},
             "The most connectors that one tenant may have. With 0, none can be added.");
  in.integer(out.tenant_connections_max, "QUEEN_CONNECTORS_TENANT_CONNECTIONS", {0, 65'536},
             "The most connections to databases that the connectors of a tenant's keys and tokens may need "
             "together: two for a source, and one for each worker of a sink.");
  in.integer(out.network.row_bytes_max, "QUEEN_CONNECTORS_ROW_MAX_BYTES", {64 << 10, 1 << 30, "bytes"},
             "The largest row that a connector accepts from a database. A larger one stops a source.");

  const config::Setting& hosts =
      in.text("QUEEN_CONNECTORS_HOSTS",
              "The database hosts that a tenant's key or token may give a connector, separated by commas: a "
              "name, an address, *.domain or *, each with an optional :port. If unset, they may give none.");
  out.network.tenant_hosts = config::list_items(hosts.value);
  for (const std::string& pattern : out.network.tenant_hosts)
    if (!is_host_pattern(pattern))
      in.reject(hosts, "has {}, which is not a name, an address, *.domain or *, with an optional :port",
                pattern);

  out.network.ca_file = in.other("SSL_CERT_FILE");
  return out;
}

}  // namespace queen::postgres
