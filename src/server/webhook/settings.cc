#include "webhook/settings.h"

#include "config/reader.h"
#include "connector/model/host_patterns.h"

namespace queen::webhook {

Settings read_settings(config::Reader& in) {
  const config::Setting& hosts =
      in.text("QUEEN_CONNECTORS_PRIVATE_ENDPOINTS",
              "The hosts with private addresses to which a tenant's key or token may deliver over HTTP, in "
              "the form of "
              "QUEEN_CONNECTORS_HOSTS. If unset, they reach only public addresses.");
  return {.private_endpoints = connector::read_host_patterns(in, hosts),
          .ca_file = std::string(in.other("SSL_CERT_FILE"))};
}

}  // namespace queen::webhook
