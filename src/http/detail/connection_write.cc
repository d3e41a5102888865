// The part of Connection that writes responses and ends the connection after the last one.
#include "http/detail/connection.h"
#include "http/detail/response_head.h"

namespace queen::http::detail {

namespace {

// How long to wait for more input after the final response. Closing a socket with unread data sends a RST,
// which can make the client lose the response.
constexpr std::int64_t kLingerUs = 3'000'000;

void mark_delivered(const std::shared_ptr<Undelivered>& guard) {
  if (guard) guard->run = nullptr;
}

}  // namespace

WriteBuffers Connection::PendingWrite::buffers() const {
  const std::size_t head_sent = std::min(sent, head.size());
  return {asio::buffer(head) + head_sent, asio::buffer(body) + (sent - head_sent)};
}

bool Connection::send_continue() {
  if (!parser_.take_expects_continue()) return true;
  // Earlier responses have been written, so this line normally fits. If not, the connection is closed.
  constexpr std::string_view kLine = "HTTP/1.1 100 Continue\r\n\r\n";
  return stream_.write_some({asio::buffer(kLine), {}}) == kLine.size();
}

// Tries a synchronous write first. Returns true if it completed and the connection can be reused.
bool Connection::write(Response response) {
  detach_responder();
  if (worker_.shared().draining.load(std::memory_order_relaxed)) keep_alive_ = false;
  std::string& head = worker_.scratch();
  head.clear();
  append_response_head(head, response, {worker_.date(), keep_alive_, parser_.is_http_10()});
  if (status_has_no_body(response.status) || parser_.is_head_method()) response.body.clear();

  const auto sent = stream_.write_some({asio::buffer(head), asio::buffer(response.body)});
  if (!sent) return close(), false;
  if (*sent == head.size() + response.body.size()) {
    mark_delivered(response.undelivered);
    return finish_response();
  }
  pending_write_ = std::make_unique<PendingWrite>(
      PendingWrite{head, std::move(response.body), *sent, std::move(response.undelivered)});
  state_ = State::writing;
  continue_write();
  return false;
}

// Each partial write extends the deadline.
void Connection::continue_write() {
  deadline_us_ = worker_.now_us() + worker_.shared().settings.write_timeout_us;
  stream_.async_wait_writable([this, self = shared_from_this()](const ErrorCode& error) {
    if (state_ == State::closed) return;
    const auto sent = error ? std::nullopt : stream_.write_some(pending_write_->buffers());
    if (!sent) return close();
    pending_write_->sent += *sent;
    if (pending_write_->left() > 0) return continue_write();
    mark_delivered(pending_write_->undelivered);
    pending_write_.reset();
    if (finish_response()) process();
  });
}

bool Connection::finish_response() {
  if (!keep_alive_) {
    linger();
    return false;
  }
  state_ = State::idle;
  deadline_us_ = worker_.now_us() + worker_.shared().settings.idle_timeout_us;
  return true;
}

void Connection::linger() {
  const bool whole = parser_.state() == ParseState::done && buffer_.size() == 0;
  if (whole || peer_closed_) return close();
  state_ = State::lingering;
  deadline_us_ = worker_.now_us() + kLingerUs;
  if (!stream_.shutdown_send()) return close();
  discard_input();
}

// Many clients read the response only after they have sent the whole body, so keep discarding a body that
// arrives at the usual minimum rate, up to the usual maximum size.
void Connection::discard_input() {
  const ServerSettings& settings = worker_.shared().settings;
  discarded_bytes_ += buffer_.size();
  if (discarded_bytes_ <= settings.body_bytes_max) {
    const MinimumRate rate{settings.body_bytes_per_s_min, kLingerUs};
    deadline_us_ = rate.postpone(deadline_us_, worker_.now_us(), buffer_.size());
  }
  buffer_.consume(buffer_.size());
  start_read();
}

}  // namespace queen::http::detail
