// A node's peer port, and the transports over TCP that share it, with a shared token and optional mutual TLS.
// Bytes: docs/formats/peer.md.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "base/log.h"
#include "base/unique_function.h"
#include "peer/transport.h"

namespace queen::peer {

// Paths of PEM files. Both sides present a certificate, which must be signed by the CA.
struct TlsFiles {
  std::string certificate, key, ca;
};

struct TcpSettings {
  NodeId self;
  std::string listen;  // host:port
  std::string token;   // empty = none
  std::optional<TlsFiles> tls;
  std::uint64_t message_bytes_max = 256ULL << 20;  // a larger message closes the connection
  // Per lane, node and channel. A message is dropped if this many bytes are already queued.
  std::uint64_t queue_bytes_max = 32ULL << 20;
  // A hash of the settings that must be equal on all nodes, or 0. Nodes that differ do not connect.
  std::uint64_t shared_settings = 0;
};

// One user of the port. A lane talks to the same lane of other nodes, on connections and threads of its own,
// so that one lane's snapshot or slow handler delays no other. It is the number of a Raft group, or one of
// the two below.
using Lane = std::uint16_t;
inline constexpr Lane kRelayLane = 0xFFFE;  // requests that are relayed to a node that has the replica
inline constexpr Lane kNodeLane = 0xFFFF;   // messages that need no open Raft group; control channel only

// The limits on guests, which are callers that have the token but no node id.
inline constexpr std::size_t kGuestMessageBytesMax = 64 << 10;  // of a request, and of a response
inline constexpr std::size_t kGuestsMax = 16;                   // at once
inline constexpr std::int64_t kGuestStayUsMax = 30'000'000;     // from the handshake to the response

// The one listening socket of a node. Thread-safe. It must outlive its transports.
//
// All lanes use the same address for a node. Transport::set_address() on lane 0 decides it. On another lane
// it only supplies an address for a node that lane 0 has not named and that has not announced its own.
class Port {
 public:
  // Runs on the port's thread, and must neither block nor call serve_guests(). `respond` may be called once,
  // from any thread, also after the port is gone.
  using GuestHandler =
      std::function<void(bool from_loopback, Bytes request, UniqueFunction<void(Bytes)> respond)>;

  virtual ~Port() = default;
  // Returns the transport of a lane. Other nodes can connect to it between its start() and its stop(). Once
  // it is destroyed, the lane can be opened again. Errors: conflict (the lane is open), unavailable.
  virtual Result<std::unique_ptr<Transport>> open(Lane lane, const Logger& log) = 0;
  // Sets the handler for call_as_guest(); with nullptr, guests are told to try again. The previous handler
  // does not run after this returns.
  virtual void serve_guests(GuestHandler handler) = 0;
};

// Binds the port. Errors: invalid (address or TLS files), unavailable (cannot bind); both name the setting.
Result<std::unique_ptr<Port>> listen_tcp(TcpSettings settings, const Logger& log);

// Sends one request to the guest handler of the node at `address`, and returns its response. Blocks for at
// most `timeout_us`. Of the settings, it uses only `token` and `tls`. Errors: invalid (another attempt would
// fail too: the token, TLS, or a node that is too old), unavailable (try again; the handler may have run).
Result<Bytes> call_as_guest(const TcpSettings& settings, const std::string& address, BytesView request,
                            std::int64_t timeout_us);

}  // namespace queen::peer
