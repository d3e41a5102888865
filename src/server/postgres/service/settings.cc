#include "postgres/service/settings.h"

#include "config/reader.h"
#include "connector/model/host_patterns.h"

namespace queen::postgres {

NetworkSettings read_settings(config::Reader& in) {
  NetworkSettings out;
  in.integer(out.row_bytes_max, "QUEEN_CONNECTORS_ROW_MAX_BYTES", {64 << 10, 1 << 30, "bytes"},
             "The largest row that a connector accepts from a database. A larger one stops a source.");

  const config::Setting& hosts =
      in.text("QUEEN_CONNECTORS_HOSTS",
              "The database hosts that a tenant's key or token may give a connector, separated by commas: a "
              "name, an address, *.domain or *, each with an optional :port. If unset, they may give none.");
  out.tenant_hosts = connector::read_host_patterns(in, hosts);

  out.ca_file = in.other("SSL_CERT_FILE");
  return out;
}

}  // namespace queen::postgres
