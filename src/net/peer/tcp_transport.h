// The transport over TCP, with a shared token and optional mutual TLS. Bytes: docs/formats/peer.md.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "base/log.h"
#include "peer/transport.h"

namespace queen::peer {

// Paths of PEM files. Both sides present a certificate, which must be signed by the CA.
struct TlsFiles {
  std::string certificate, key, ca;
};

struct TcpSettings {
  NodeId self;
  std::uint16_t group = 0;  // the Raft group that this port serves
  std::string listen;       // host:port
  std::string token;        // empty = none
  std::optional<TlsFiles> tls;
  std::uint64_t message_bytes_max = 256ULL << 20;  // a larger message closes the connection
  // Per node and channel. A message is dropped if this many bytes are already queued.
  std::uint64_t queue_bytes_max = 32ULL << 20;
  // A hash of the settings that must be equal on all nodes, or 0. Nodes that differ do not connect.
  std::uint64_t shared_settings = 0;
};

// Binds the port. Errors: invalid (address or TLS files), unavailable (cannot bind); both name the setting.
Result<std::unique_ptr<Transport>> listen_tcp(TcpSettings settings, const Logger& log);

}  // namespace queen::peer
