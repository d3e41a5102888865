// The byte stream of a connection, plain or TLS. OpenSSL reads and writes the non-blocking socket directly.
// asio::ssl::stream is not used because it keeps four 17 KiB buffers per connection and cannot try a write
// without waiting. Used only on its worker's thread.
#pragma once

#include <openssl/types.h>

#include <array>
#include <boost/asio/append.hpp>
#include <boost/asio/post.hpp>
#include <memory>
#include <span>
#include <string>

#include "http/detail/worker.h"

namespace queen::http::detail {

using IoError = boost::system::error_code;
using WriteBuffers = std::array<asio::const_buffer, 2>;

// A handler must keep the stream alive. It never runs inside the call that takes it.
class Stream {
 public:
  // `certificate` is null on a plain port. Otherwise the first read performs the TLS handshake, unless the
  // client sends something else, in which case the stream is plain.
  Stream(Socket socket, const TlsCertificate* certificate);

  // Prepares the socket. Returns false if the client has already gone.
  bool open();
  bool encrypted() const { return session_ != nullptr; }
  bool handshaking() const { return handshaking_; }
  const std::string& peer_address() const { return peer_address_; }
  std::uint16_t peer_port() const { return peer_port_; }
  // Whether received bytes are waiting to be read.
  bool has_input() const;

  // Calls `handler(error, bytes)`. The error is asio::error::eof once the client has finished sending.
  template <class Handler>
  void async_read_some(std::span<char> space, Handler handler);
  // Calls `handler(error)` when a read can make progress. Only for a new stream or after a cancelled read,
  // because it does not see input that OpenSSL has buffered.
  template <class Handler>
  void async_wait_readable(Handler handler) {
    socket_.async_wait(read_waits_for_, std::move(handler));
  }

  // Returns the number of bytes written without waiting, which may be 0, or nullopt if the connection is
  // broken. The next call must continue with the bytes that were not written.
  std::optional<std::size_t> write_some(WriteBuffers buffers);
  template <class Handler>
  void async_wait_writable(Handler handler) {
    socket_.async_wait(Socket::wait_write, std::move(handler));
  }

  // Pending handlers get asio::error::operation_aborted.
  void cancel();
  // Ends the output. Later reads return the input without decrypting it. Returns false on failure.
  bool shutdown_send();
  void close();

 private:
  void detect_tls(IoError& error);
  std::size_t read_tls(std::span<char> space, IoError& error);
  std::optional<std::size_t> write_tls(WriteBuffers buffers);
  void end_session();

  Socket socket_;
  const TlsCertificate* certificate_;  // null once the first byte has been examined
  std::unique_ptr<SSL, void (*)(SSL*)> session_;
  std::string peer_address_;
  std::uint16_t peer_port_ = 0;
  bool handshaking_;
  Socket::wait_type read_waits_for_ = Socket::wait_read;  // a TLS read may have to write
};

template <class Handler>
void Stream::async_read_some(std::span<char> space, Handler handler) {
  IoError error;
  if (certificate_ != nullptr) detect_tls(error);
  if (!error && !session_)
    return socket_.async_read_some(asio::buffer(space.data(), space.size()), std::move(handler));
  const std::size_t bytes = error ? 0 : read_tls(space, error);
  if (error != asio::error::would_block)
    return asio::post(socket_.get_executor(), asio::append(std::move(handler), error, bytes));
  async_wait_readable([this, space, handler = std::move(handler)](const IoError& wait_error) mutable {
    if (wait_error) return handler(wait_error, 0);
    async_read_some(space, std::move(handler));
  });
}

}  // namespace queen::http::detail
