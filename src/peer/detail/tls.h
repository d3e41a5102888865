// Mutual TLS on OpenSSL's memory buffers. A session is not tied to a socket, so it can move to another thread
// after the handshake, and many records share one system call.
#pragma once

#include <openssl/types.h>

#include <memory>

#include "peer/detail/frame.h"
#include "peer/tcp_transport.h"

namespace queen::peer::detail {

enum class Side : bool { connector, acceptor };

// The certificate, key and CA of this node. Thread-safe; copies share one OpenSSL context.
class TlsContext {
 public:
  // Errors: invalid, naming the setting and the file.
  static Result<TlsContext> load(const TlsFiles& files);
  SSL_CTX* native() const { return context_.get(); }

 private:
  std::shared_ptr<SSL_CTX> context_;
};

// One side of a TLS connection. One thread at a time.
class TlsSession {
 public:
  TlsSession(const TlsContext& context, Side side);

  // Consumes bytes from the peer and appends what they decrypt to. After a refusal, take_output() returns the
  // TLS alert that tells the peer why.
  OrRefusal<void> decrypt(BytesView received, Bytes& plain);
  // True from the end of the TLS handshake until a failure.
  bool can_encrypt() const;
  OrRefusal<void> encrypt(BytesView plain);
  // Appends the bytes to send to the peer.
  void take_output(Bytes& out);

 private:
  tl::unexpected<Refusal> fail();

  std::unique_ptr<SSL, void (*)(SSL*)> ssl_;
  bool failed_ = false;
};

}  // namespace queen::peer::detail
