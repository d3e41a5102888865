// Accepts and authenticates incoming connections. It runs on the handshake thread, so that strangers cost the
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

// The node at the other end of an incoming connection.
struct Caller {
  NodeId node;
  std::string ip;
  Request request;
};

class Listener {
 public:
  // Called after a successful handshake. It must release() the connection, whose accept frame is unwritten.
  using OnAuthenticated = std::function<void(const Caller&, Connection&)>;

  Listener(asio::io_context& context, Identity self, std::optional<TlsContext> tls, Logger log, Clock& clock);

  // Errors: invalid (the address), unavailable (cannot resolve or bind).
  Status bind(const std::string& address);
  // Call it before the thread starts.
  void start(OnAuthenticated on_authenticated);
  // Call it on the handshake thread.
  void close();

 private:
  struct Pending {
    std::string ip;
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
