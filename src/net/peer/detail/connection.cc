#include "peer/detail/connection.h"

#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

namespace queen::peer::detail {
namespace {

constexpr int kKeepAliveIdleSeconds = 2;
constexpr int kKeepAliveIntervalSeconds = 1;
// Applies to unacknowledged data, to keep-alive probes, and to a peer that has stopped reading.
constexpr int kSilenceMsMax = 5000;
// Closing a socket with unread input resets the connection, and the peer could miss the refusal.
constexpr std::chrono::seconds kRefusalLinger{1};

}  // namespace

void FailureLog::write(NodeId node, const std::string& address, const Failure& failure) {
  const Reason reason = failure.cause.reason;
  if (failure.is_closed_lane() || !is_due({node, address, failure.kind, reason})) return;
  std::string text = failure.cause.text;
  if (failure.kind == Failure::Kind::lost)
    return log_.warn("peer_unreachable", {{"peer", node.value}, {"address", address}, {"error", text}});
  const bool by_peer = failure.kind == Failure::Kind::refused_by_peer;
  if (by_peer && reason == Reason::bad_token)
    text = fmt::format("node {} refused this node's QUEEN_RAFT_TOKEN", node.value);
  log_.warn(by_peer ? "refused_by_peer" : "peer_refused",
            {{"peer", node.value}, {"address", address}, {"reason", reason_name(reason)}, {"error", text}});
}

bool FailureLog::is_due(Key key) {
  const MutexLock lock(mutex_);
  const std::int64_t now_us = clock_.mono_us();
  std::erase_if(logged_at_us_, [now_us](const auto& entry) { return now_us - entry.second >= kPeriodUs; });
  return logged_at_us_.size() < kEntriesMax && logged_at_us_.try_emplace(std::move(key), now_us).second;
}

void set_socket_options(Socket& socket) {
  // Failures are ignored: the connection works without these options.
  const auto set = [&socket](int level, int name, int value) {
    ::setsockopt(socket.native_handle(), level, name, &value, sizeof value);
  };
  set(IPPROTO_TCP, TCP_NODELAY, 1);
  set(SOL_SOCKET, SO_KEEPALIVE, 1);
  set(IPPROTO_TCP, TCP_KEEPIDLE, kKeepAliveIdleSeconds);
  set(IPPROTO_TCP, TCP_KEEPINTVL, kKeepAliveIntervalSeconds);
  set(IPPROTO_TCP, TCP_USER_TIMEOUT, kSilenceMsMax);
}

Connection::Connection(Socket socket, FrameStream stream, ReadLimits limits)
    : socket_(std::move(socket)),
      timer_(socket_.get_executor()),
      stream_(std::move(stream)),
      read_buffer_(limits.buffer_bytes),
      read_bytes_left_(limits.total_bytes) {}

void Connection::start(Handlers handlers) {
  const auto self = shared_from_this();  // a handler may drop the owner's reference
  const std::lock_guard lock(mutex_);
  handlers_ = std::move(handlers);
  deliver_frames();  // those that arrived together with the end of the handshake
  flush();
  read();
}

void Connection::expire_after(std::chrono::milliseconds timeout) {
  timer_.expires_after(timeout);
  timer_.async_wait([self = shared_from_this()](const IoError& cancelled) {
    if (!cancelled) self->fail(Failure::lost("timed out"));
  });
}

void Connection::read() {
  if (is_closed()) return;
  socket_.async_read_some(
      asio::buffer(read_buffer_),
      [self = shared_from_this()](const IoError& error, std::size_t bytes) { self->on_read(error, bytes); });
}

void Connection::on_read(const IoError& error, std::size_t bytes) {
  const std::lock_guard lock(mutex_);
  if (error) return fail(Failure::lost(error == asio::error::eof ? "closed by the peer" : error.message()));
  if (bytes > read_bytes_left_) return fail(Failure::lost("the handshake is too long"));
  read_bytes_left_ -= bytes;
  if (state_ == State::open) {
    if (auto received = stream_.receive({read_buffer_.data(), bytes}); !received)
      refuse(std::move(received).error());
    deliver_frames();
    flush();
  }
  read();
}

void Connection::deliver_frames() {
  while (state_ == State::open) {
    auto next = stream_.next();
    if (!next) return refuse(std::move(next).error());
    if (!next->has_value()) return;
    Frame& frame = **next;
    if (frame.type == FrameType::refusal)
      return fail({Failure::Kind::refused_by_peer, decode_refusal(frame.payload)});
    if (auto handled = handlers_.on_frame(std::move(frame)); !handled)
      return refuse(std::move(handled).error());
  }
}

void Connection::fill_write_buffer() {
  if (state_ == State::open && handlers_.next_messages && !stream_.has_unsent_frames()) {
    for (Bytes& message : handlers_.next_messages()) stream_.send({FrameType::message, std::move(message)});
  }
  if (auto taken = stream_.take_output(write_buffer_); !taken)
    asio::post(socket_.get_executor(),
               [self = shared_from_this(), text = taken.error().text] { self->fail(Failure::lost(text)); });
}

void Connection::flush() {
  const std::lock_guard lock(mutex_);
  if (is_closed() || !write_buffer_.empty()) return;
  fill_write_buffer();
  if (!write_buffer_.empty()) return write();
  IoError ignored;
  if (state_ == State::refusing) socket_.shutdown(Socket::shutdown_send, ignored);
}

// Asio would wake the connection's thread to report even a write that succeeds at once. It gets what the
// socket does not take, and then also reports an error.
bool Connection::try_flush() {
  const std::unique_lock lock(mutex_, std::try_to_lock);
  if (!lock || state_ != State::open || !write_buffer_.empty()) return false;
  fill_write_buffer();
  const ssize_t sent = ::send(socket_.native_handle(), write_buffer_.data(), write_buffer_.size(),
                              MSG_DONTWAIT | MSG_NOSIGNAL);
  if (sent > 0) write_buffer_.erase(0, static_cast<std::size_t>(sent));
  if (write_buffer_.empty()) fill_write_buffer();
  if (!write_buffer_.empty()) write();
  return true;
}

void Connection::write() {
  socket_.async_write_some(asio::buffer(write_buffer_) + written_bytes_,
                           [this, self = shared_from_this()](const IoError& error, std::size_t bytes) {
                             const std::lock_guard lock(mutex_);
                             if (error || is_closed()) return fail(Failure::lost(error.message()));
                             written_bytes_ += bytes;
                             if (written_bytes_ < write_buffer_.size()) return write();
                             write_buffer_.clear();
                             written_bytes_ = 0;
                             flush();
                           });
}

void Connection::refuse(Refusal refusal) {
  if (state_ != State::open) return;
  const auto self = shared_from_this();
  state_ = State::refusing;
  stream_.send(encode_refusal(refusal));
  expire_after(kRefusalLinger);
  flush();
  handlers_.on_failure({Failure::Kind::refused, std::move(refusal)});
}

void Connection::fail(const Failure& failure) {
  const auto self = shared_from_this();
  const bool was_open = state_ == State::open;
  close();
  if (was_open) handlers_.on_failure(failure);
}

Result<Established> Connection::release(asio::io_context& context) {
  IoError error;
  Socket moved(context);
  const tcp protocol = socket_.local_endpoint(error).protocol();
  const int descriptor = error ? -1 : socket_.release(error);
  if (!error) moved.assign(protocol, descriptor, error);
  close();
  if (!error) return Established{std::move(moved), std::move(stream_)};
  if (descriptor >= 0) ::close(descriptor);
  return Error{Errc::unavailable, error.message(), error.value()};
}

void Connection::close() {
  const std::lock_guard lock(mutex_);
  state_ = State::closed;
  IoError ignored;
  socket_.close(ignored);
  timer_.cancel();
}

}  // namespace queen::peer::detail
