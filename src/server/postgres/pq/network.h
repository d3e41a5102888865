// The connections of a node's connectors to PostgreSQL.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/async/executor.h"
#include "connector/model/document.h"
#include "postgres/pq/connection.h"

namespace queen::connector {
class EventLoop;
}

namespace queen::postgres {

// False in a build without libpq, where open() of every connection fails with kNoLibpq.
bool has_libpq();
inline constexpr std::string_view kNoLibpq =
    "this build of Queen has no PostgreSQL connectors, because it was made without libpq; use the build for "
    "x86-64";

// A tenant reaches only what NetworkSettings::tenant_hosts lists.
using connector::Reach;

struct NetworkSettings {
  // QUEEN_CONNECTORS_ROW_MAX_BYTES: the largest row or message that a server may send.
  std::size_t row_bytes_max = 16 << 20;
  // QUEEN_CONNECTORS_HOSTS. See connector/model/host_patterns.h. Empty = tenants reach nothing.
  std::vector<std::string> tenant_hosts = {};
  // The authorities for `verify-full` without `sslRootCert`. Empty = those of the system.
  std::string ca_file = {};
};

// Returns why a connector may not use this host, or nothing if it may. It also refuses what is neither a name
// nor an address, such as a socket's path or a list. It resolves nothing: Connection::open() checks the
// addresses of a name.
std::optional<std::string> egress_refusal(const ConnectionSettings& connection, Reach reach,
                                          const NetworkSettings& settings);

// Thread-safe. It must outlive its connections.
class Network {
 public:
  // `loop` outlives it.
  Network(NetworkSettings settings, connector::EventLoop& loop);
  // Stops the executor.
  ~Network();

  // The loop. Its stop() discards the
  // tasks that wait for a connection; the connections may then be destroyed on any thread.
  Executor& executor();

  // The result is not yet open.
  std::unique_ptr<Connection> connection(const ConnectionSettings& settings, Reach reach,
                                         ConnectionOptions options);

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace queen::postgres
