// Makes outgoing connections: resolves the name, connects and authenticates, on the handshake thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "peer/detail/connection.h"
#include "peer/detail/handshake.h"
#include "peer/detail/resolver.h"

namespace queen::peer::detail {

using DialResult = tl::expected<Established, Failure>;

struct DialRequest {
  std::string address;
  Request request;
  asio::io_context* context = nullptr;   // receives the connection
  std::function<void(DialResult)> done;  // runs on `context`, after kHandshakeTimeout at the latest
};

class Dialer {
 public:
  Dialer(asio::io_context& context, Identity self, std::optional<TlsContext> tls)
      : context_(context), self_(std::move(self)), tls_(std::move(tls)), resolver_(context) {}

  // Thread-safe.
  void dial(DialRequest request);
  // Abandons all attempts without calling them back. Call it on the handshake thread.
  void close();

 private:
  class Attempt;

  asio::io_context& context_;
  const Identity self_;
  const std::optional<TlsContext> tls_;
  Resolver resolver_;
  std::set<std::shared_ptr<Attempt>> attempts_;  // shared with their pending operations
};

}  // namespace queen::peer::detail
