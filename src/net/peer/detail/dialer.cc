#include "peer/detail/dialer.h"

#include <boost/asio/connect.hpp>

namespace queen::peer::detail {

class Dialer::Attempt : public std::enable_shared_from_this<Attempt> {
 public:
  Attempt(Dialer& dialer, DialRequest request)
      : dialer_(dialer),
        request_(std::move(request)),
        handshake_(dialer.self_, request_.request, make_nonce()),
        timer_(dialer.context_),
        socket_(dialer.context_) {}

  void start() {
    timer_.expires_after(kHandshakeTimeout);
    timer_.async_wait([self = shared_from_this()](const IoError& cancelled) {
      if (!cancelled) self->fail(Failure::lost(fmt::format("timed out while {}", self->step_)));
    });
    dialer_.resolver_.resolve(request_.address, [self = shared_from_this()](const Result<Endpoints>& found) {
      if (!found) return self->fail(Failure::lost(found.error().what));
      self->connect(*found);
    });
  }

  void close() {
    closed_ = true;
    IoError ignored;
    socket_.close(ignored);
    timer_.cancel();
    if (connection_) connection_->close();
  }

 private:
  void connect(const Endpoints& endpoints) {
    if (closed_) return;
    step_ = "connecting";
    asio::async_connect(socket_, endpoints,
                        [self = shared_from_this()](const IoError& error, const tcp::endpoint&) {
                          if (error) return self->fail(Failure::lost(error.message()));
                          self->authenticate();
                        });
  }

  void authenticate() {
    if (closed_) return;
    step_ = "waiting for the handshake";
    set_socket_options(socket_);
    connection_ = std::make_shared<Connection>(std::move(socket_), FrameStream(Side::connector, dialer_.tls_),
                                               kHandshakeReadLimits);
    connection_->send(handshake_.hello());
    // `this` stays valid, because the attempt closes the connection before it is removed.
    connection_->start({.on_frame = [this](const Frame& frame) { return on_frame(frame); },
                        .on_failure = [this](const Failure& failure) { fail(failure); },
                        .next_messages = nullptr});
  }

  OrRefusal<void> on_frame(const Frame& frame) {
    auto reply = handshake_.receive(frame);
    if (!reply) return tl::unexpected(std::move(reply).error());
    if (reply->has_value()) {
      connection_->send(std::move(**reply));
    } else if (auto established = connection_->release(*request_.context)) {
      finish(std::move(*established));
    } else {
      fail(Failure::lost(established.error().what));
    }
    return {};
  }

  void fail(const Failure& failure) { finish(tl::unexpected(failure)); }

  void finish(DialResult result) {
    if (closed_) return;
    close();
    asio::post(*request_.context, [done = std::move(request_.done), result = std::move(result)]() mutable {
      done(std::move(result));
    });
    dialer_.attempts_.erase(shared_from_this());
  }

  Dialer& dialer_;
  DialRequest request_;
  ConnectorHandshake handshake_;
  asio::steady_timer timer_;
  Socket socket_;  // until it is connected
  std::shared_ptr<Connection> connection_;
  std::string_view step_ = "resolving the name";
  bool closed_ = false;
};

void Dialer::dial(DialRequest request) {
  asio::post(context_, [this, request = std::move(request)]() mutable {
    const auto attempt = std::make_shared<Attempt>(*this, std::move(request));
    attempts_.insert(attempt);
    attempt->start();
  });
}

void Dialer::close() {
  for (const auto& attempt : attempts_) attempt->close();
  attempts_.clear();
}

}  // namespace queen::peer::detail
