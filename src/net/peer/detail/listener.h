// Accepts and authenticates incoming connections. It runs on the port's thread, so that strangers cost the
// channels' threads nothing.
#pragma once

#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <string>

#include "peer/detail/connection.h"
#include "peer/detail/handshake.h"

namespace queen::peer::detail {

// The most connections that may be unauthenticated at once. A further one replaces the oldest from the IP
// address that has the most, so that idle connections cannot lock out a node.
inline constexpr std::size_t kUnauthenticatedMax = 128;

// The node or guest at the other end of an incoming connection.
struct Caller {
  NodeId node;
  std::string ip;
  bool from_loopback = false;
  Request request;
};

class Listener {
 public:
  // Called when a caller has proved the token. It either returns a refusal, or sends `accept` on the
  // connection and then calls its release().
  using OnAuthenticated = std::function<OrRefusal<void>(const Caller&, Frame accept, Connection&)>;

  Listener(asio::io_context& context, Identity self, std::optional<TlsContext> tls, Logger log, Clock& clock);

  // Errors: invalid (the address), unavailable (cannot resolve or bind).
  Status bind(const std::string& address);
  // Call it before the thread starts.
  void start(OnAuthenticated on_authenticated);
  // Call it on the port's thread.
  void close();

 private:
  struct Pending {
    std::string ip;
    bool from_loopback = false;
    AcceptorHandshake handshake;
    std::shared_ptr<Connection> connection;
  };

  void accept_next();
  void accept_later(const IoError& cause);
  void authenticate(Socket socket);
  OrRefusal<void> on_frame(Pending& pending, const Frame& frame);
  void make_room();

  const Identity self_;
  const std::optional<TlsContext> tls_;
  Logger log_;
  // Separate from that of the channels, so that strangers cannot use up its entries.
  FailureLog failures_;
  asio::basic_socket_acceptor<tcp, asio::io_context::executor_type> acceptor_;
  asio::steady_timer retry_timer_;
  bool paused_ = false;
  OnAuthenticated on_authenticated_;
  std::list<Pending> pending_;  // oldest first; closed ones are removed at the next accept
};

}  // namespace queen::peer::detail
