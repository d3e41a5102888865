// Both sides of a guest's call: one request and one response on a connection of its own. A guest has the
// token, but no node id and none of the cluster's settings, like a node that asks to join.
// call_as_guest() is defined here too. Bytes: docs/formats/peer.md.
#pragma once

#include <list>
#include <memory>

#include "base/mutex.h"
#include "peer/detail/listener.h"

namespace queen::peer::detail {

// Passes the requests of guests to the handler, on the port's thread.
class GuestServer {
 public:
  explicit GuestServer(asio::io_context& context);
  ~GuestServer();
  GuestServer(const GuestServer&) = delete;
  GuestServer& operator=(const GuestServer&) = delete;

  // Thread-safe. Waits for a handler that is running.
  void set_handler(Port::GuestHandler handler);
  // Takes over a connection from the listener; see Listener::OnAuthenticated.
  OrRefusal<void> admit(const Caller& caller, Frame accept, Connection& connection);
  // Call it on the port's thread.
  void close();

 private:
  // Shared with the `respond` functions, which may outlive the server.
  struct Mailbox {
    Mutex mutex;
    asio::io_context* context GUARDED_BY(mutex) = nullptr;  // null once the server is destroyed
  };
  struct Guest {
    std::shared_ptr<Connection> connection;
    bool from_loopback = false;
    bool has_asked = false;
  };

  bool has_handler();
  OrRefusal<void> on_frame(Guest& guest, Frame frame);
  UniqueFunction<void(Bytes)> responder_to(const Guest& guest) const;

  asio::io_context& context_;
  const std::shared_ptr<Mailbox> mailbox_ = std::make_shared<Mailbox>();
  Mutex handler_mutex_;  // is held while the handler runs
  Port::GuestHandler handler_ GUARDED_BY(handler_mutex_);
  std::list<Guest> guests_;  // closed ones are removed when the next one arrives
};

}  // namespace queen::peer::detail
