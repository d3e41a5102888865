// Which hosts a connector may name.
#include <fmt/format.h>

#include "connector/model/host_patterns.h"
#include "http_client/link_local.h"
#include "postgres/pq/network.h"

namespace queen::postgres {

std::optional<std::string> egress_refusal(const ConnectionSettings& connection, Reach reach,
                                          const NetworkSettings& settings) {
  if (!connector::is_name_or_address(connection.host))
    return "connection.host must be one host name or IP address, and not a socket's path or a list";
  if (http_client::is_link_local_or_metadata(connection.host))
    return fmt::format("connection.host {} is a link-local address or that of a metadata service",
                       connection.host);
  if (reach == Reach::administrator) return std::nullopt;

  if (connector::lists_host(settings.tenant_hosts, connection.host, connection.port)) return std::nullopt;
  return fmt::format(
      "tenants may not connect to {} port {}; ask the operator to add it to QUEEN_CONNECTORS_HOSTS",
      connection.host, connection.port);
}

}  // namespace queen::postgres
