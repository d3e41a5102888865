#include "http/detail/stream.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>

namespace queen::http::detail {

namespace {

// Limits the time for which one large response keeps the thread from other connections.
constexpr std::size_t kEncryptedBytesPerWriteMax = 256U << 10;

// The client sends the last message of a TLS 1.3 handshake. If it uses Nagle's algorithm, its request would
// wait 40 ms for our delayed acknowledgement.
void acknowledge_now(int socket) {
  const int on = 1;
  ::setsockopt(socket, IPPROTO_TCP, TCP_QUICKACK, &on, sizeof on);
}

// OpenSSL forbids sending close_notify after a fatal error.
void mark_failed(SSL* session) {
  SSL_set_quiet_shutdown(session, 1);
}

}  // namespace

WriteBuffers skip_bytes(WriteBuffers buffers, std::size_t bytes) {
  const std::size_t of_first = std::min(bytes, buffers[0].size());
  return {buffers[0].substr(of_first), buffers[1].substr(bytes - of_first)};
}

Stream::Stream(Socket socket, const TlsCertificate* certificate)
    : socket_(std::move(socket)),
      certificate_(certificate),
      session_(nullptr, SSL_free),
      handshaking_(certificate != nullptr) {}

bool Stream::has_input() const {
  int bytes = 0;
  ::ioctl(descriptor(), FIONREAD, &bytes);
  return bytes > 0 || (session_ && SSL_pending(session_.get()) > 0);
}

void Stream::on_events(std::uint32_t events) {
  hung_up_ |= (events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
  readable_ |= hung_up_ || (events & read_waits_for_) != 0;
}

Received Stream::read_some(std::span<char> space) {
  if (certificate_ != nullptr) {
    if (const Received first = read_plain(space.first(1), MSG_PEEK); first.bytes == 0) return first;
    if (!begin_session(space.front())) return {0, Received::Input::broken};
  }
  return session_ ? read_tls(space) : read_plain(space, 0);
}

// A read that leaves space has emptied the socket.
Received Stream::read_plain(std::span<char> space, int flags) {
  const ssize_t bytes = ::recv(descriptor(), space.data(), space.size(), flags);
  readable_ = bytes == std::ssize(space) || (bytes > 0 && hung_up_);
  if (bytes > 0) return {static_cast<std::size_t>(bytes)};
  if (bytes == 0) return {0, Received::Input::ended};
  return {0, errno == EAGAIN ? Received::Input::open : Received::Input::broken};
}

bool Stream::begin_session(char first_byte) {
  const TlsCertificate* certificate = std::exchange(certificate_, nullptr);
  handshaking_ = first_byte == SSL3_RT_HANDSHAKE;
  if (!handshaking_) return true;
  session_.reset(SSL_new(certificate->context().get()));
  if (!session_ || SSL_set_fd(session_.get(), descriptor()) != 1) return false;
  SSL_set_accept_state(session_.get());
  return true;
}

Received Stream::read_tls(std::span<char> space) {
  ERR_clear_error();
  std::size_t bytes = 0;
  const int result = SSL_read_ex(session_.get(), space.data(), space.size(), &bytes);
  const int outcome = SSL_get_error(session_.get(), result);
  if (handshaking_ && SSL_is_init_finished(session_.get()) == 1) {
    handshaking_ = false;
    acknowledge_now(descriptor());
  }
  read_waits_for_ = outcome == SSL_ERROR_WANT_WRITE ? EPOLLOUT : EPOLLIN;
  readable_ = outcome == SSL_ERROR_NONE;
  if (readable_) return {bytes};
  if (outcome == SSL_ERROR_WANT_READ || outcome == SSL_ERROR_WANT_WRITE) return {};
  if (outcome == SSL_ERROR_ZERO_RETURN) return {0, Received::Input::ended};
  mark_failed(session_.get());
  return {0, Received::Input::broken};
}

std::optional<std::size_t> Stream::write_some(WriteBuffers buffers) {
  if (session_) return write_tls(buffers);
  const auto& [head, body] = buffers;
  std::array parts{iovec{const_cast<char*>(head.data()), head.size()},
                   iovec{const_cast<char*>(body.data()), body.size()}};
  msghdr both{};
  both.msg_iov = parts.data();
  both.msg_iovlen = parts.size();
  const ssize_t sent = body.empty() ? ::send(descriptor(), head.data(), head.size(), MSG_NOSIGNAL)
                                    : ::sendmsg(descriptor(), &both, MSG_NOSIGNAL);
  if (sent < 0 && errno != EAGAIN) return std::nullopt;
  return static_cast<std::size_t>(std::max<ssize_t>(sent, 0));
}

// Copying lets a head and a small body share one record. A record that did not fit into the socket counts as
// unwritten, so the next call passes the same bytes again, as OpenSSL requires.
std::optional<std::size_t> Stream::write_tls(WriteBuffers buffers) {
  std::array<char, SSL3_RT_MAX_PLAIN_LENGTH> record;
  std::size_t sent = 0;
  while (sent < kEncryptedBytesPerWriteMax && buffers != WriteBuffers{}) {
    std::size_t size = 0;
    for (const std::string_view part : buffers) size += part.copy(record.data() + size, record.size() - size);
    ERR_clear_error();
    const int result = SSL_write(session_.get(), record.data(), static_cast<int>(size));
    if (result <= 0) {
      if (SSL_get_error(session_.get(), result) == SSL_ERROR_WANT_WRITE) break;
      mark_failed(session_.get());
      return std::nullopt;
    }
    sent += size;
    buffers = skip_bytes(buffers, size);
  }
  return sent;
}

// Sends close_notify if the socket takes it at once, and does not wait for the client's.
void Stream::end_session() {
  if (session_ && !handshaking_) SSL_shutdown(session_.get());
  session_.reset();
}

bool Stream::shutdown_send() {
  end_session();
  read_waits_for_ = EPOLLIN;
  readable_ = true;
  return ::shutdown(descriptor(), SHUT_WR) == 0;
}

void Stream::close() {
  end_session();
  socket_.fd.reset();
}

}  // namespace queen::http::detail
