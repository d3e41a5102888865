#include "http/detail/stream.h"

#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>

#include <algorithm>

namespace queen::http::detail {

namespace {

// Limits the time for which one large response keeps the thread from other connections.
constexpr std::size_t kEncryptedBytesPerWriteMax = 256U << 10;

// A listener on `::` sees IPv4 clients as `::ffff:a.b.c.d`.
asio::ip::address unmapped(const asio::ip::address& address) {
  if (!address.is_v6() || !address.to_v6().is_v4_mapped()) return address;
  return asio::ip::make_address_v4(asio::ip::v4_mapped, address.to_v6());
}

// The client sends the last message of a TLS 1.3 handshake. If it uses Nagle's algorithm, its request would
// wait 40 ms for our delayed acknowledgement.
void acknowledge_now(Socket& socket) {
  const int on = 1;
  ::setsockopt(socket.native_handle(), IPPROTO_TCP, TCP_QUICKACK, &on, sizeof on);
}

// OpenSSL forbids sending close_notify after a fatal error.
void mark_failed(SSL* session) {
  SSL_set_quiet_shutdown(session, 1);
}

}  // namespace

Stream::Stream(Socket socket, const TlsCertificate* certificate)
    : socket_(std::move(socket)),
      certificate_(certificate),
      session_(nullptr, SSL_free),
      handshaking_(certificate != nullptr) {}

bool Stream::open() {
  IoError error;
  const tcp::endpoint peer = socket_.remote_endpoint(error);
  if (!error) socket_.set_option(tcp::no_delay(true), error);
  if (!error) socket_.non_blocking(true, error);
  peer_address_ = unmapped(peer.address()).to_string();
  peer_port_ = peer.port();
  return !error;
}

bool Stream::has_input() const {
  IoError error;
  return socket_.available(error) > 0 || (session_ && SSL_pending(session_.get()) > 0);
}

void Stream::detect_tls(IoError& error) {
  char first = 0;
  socket_.receive(asio::buffer(&first, 1), Socket::message_peek, error);
  if (error) return;
  const TlsCertificate* certificate = std::exchange(certificate_, nullptr);
  handshaking_ = first == SSL3_RT_HANDSHAKE;
  if (!handshaking_) return;
  session_.reset(SSL_new(certificate->context().get()));
  if (session_ && SSL_set_fd(session_.get(), socket_.native_handle()) == 1) {
    SSL_set_accept_state(session_.get());
  } else {
    error = asio::error::no_memory;
  }
}

std::size_t Stream::read_tls(std::span<char> space, IoError& error) {
  ERR_clear_error();
  std::size_t bytes = 0;
  const int result = SSL_read_ex(session_.get(), space.data(), space.size(), &bytes);
  const int outcome = SSL_get_error(session_.get(), result);
  if (handshaking_ && SSL_is_init_finished(session_.get()) == 1) {
    handshaking_ = false;
    acknowledge_now(socket_);
  }
  read_waits_for_ = outcome == SSL_ERROR_WANT_WRITE ? Socket::wait_write : Socket::wait_read;
  if (outcome == SSL_ERROR_NONE) return bytes;
  if (outcome == SSL_ERROR_WANT_READ || outcome == SSL_ERROR_WANT_WRITE) {
    error = asio::error::would_block;
  } else if (outcome == SSL_ERROR_ZERO_RETURN) {
    error = asio::error::eof;
  } else {
    mark_failed(session_.get());
    error = asio::error::connection_aborted;
  }
  return 0;
}

std::optional<std::size_t> Stream::write_some(WriteBuffers buffers) {
  if (session_) return write_tls(buffers);
  IoError error;
  const std::size_t sent = socket_.write_some(buffers, error);
  if (error && error != asio::error::would_block) return std::nullopt;
  return sent;
}

// Copying lets a head and a small body share one record. A record that did not fit into the socket counts as
// unwritten, so the next call passes the same bytes again, as OpenSSL requires.
std::optional<std::size_t> Stream::write_tls(WriteBuffers buffers) {
  std::array<char, SSL3_RT_MAX_PLAIN_LENGTH> record;
  std::size_t sent = 0;
  while (sent < kEncryptedBytesPerWriteMax && asio::buffer_size(buffers) > 0) {
    const std::size_t size = asio::buffer_copy(asio::buffer(record), buffers);
    ERR_clear_error();
    const int result = SSL_write(session_.get(), record.data(), static_cast<int>(size));
    if (result <= 0) {
      if (SSL_get_error(session_.get(), result) == SSL_ERROR_WANT_WRITE) break;
      mark_failed(session_.get());
      return std::nullopt;
    }
    sent += size;
    buffers[1] += size - std::min(size, buffers[0].size());
    buffers[0] += size;
  }
  return sent;
}

void Stream::cancel() {
  IoError error;
  socket_.cancel(error);
}

// Sends close_notify if the socket takes it at once, and does not wait for the client's.
void Stream::end_session() {
  if (session_ && !handshaking_) SSL_shutdown(session_.get());
  session_.reset();
}

bool Stream::shutdown_send() {
  end_session();
  IoError error;
  socket_.shutdown(Socket::shutdown_send, error);
  return !error;
}

void Stream::close() {
  end_session();
  IoError error;
  socket_.close(error);
}

}  // namespace queen::http::detail
