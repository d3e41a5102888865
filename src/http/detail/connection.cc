#include "http/detail/connection.h"

#include <fmt/format.h>

#include <boost/asio/buffer.hpp>
#include <boost/asio/write.hpp>
#include <limits>

#include "base/text.h"
#include "http/detail/response_head.h"

namespace queen::http::detail {

namespace {

using ErrorCode = boost::system::error_code;

constexpr std::size_t kReadBytes = 8U << 10;
constexpr std::size_t kReadBytesMin = 1U << 10;
// How long input is discarded after the final response. Closing a socket with unread data sends a RST, which
// can make the client lose the response.
constexpr std::int64_t kLingerUs = 3'000'000;
// The read buffer is released after this much inactivity.
constexpr std::int64_t kKeepBufferUs = 5'000'000;
constexpr std::size_t kLoggedPathBytesMax = 256;
constexpr std::int64_t kNever = std::numeric_limits<std::int64_t>::max();
// A body that holds memory which others are waiting for must arrive this fast.
constexpr MinimumRate kContendedRate{.bytes_per_s = 1 << 20, .grace_us = 2 * kSecondUs};
constexpr std::chrono::milliseconds kBudgetPollInterval{10};

Response body_budget_exhausted(const ServerSettings& settings) {
  Response response;
  response.status = 429;
  response.headers.emplace_back("Retry-After", "2");
  response.body =
      fmt::format(R"({{"error":"{}","code":"overloaded"}})",
                  fmt::format("request bodies fill QUEEN_HTTP_BODY_BUDGET_MB ({} bytes); retry later",
                              settings.body_budget_bytes));
  return response;
}

Response body_timed_out(std::int64_t bytes_per_s) {
  Response response;
  response.status = 408;
  response.body = fmt::format(
      R"({{"error":"the body arrived slower than {} bytes a second; retry","code":"request_timeout"}})",
      bytes_per_s);
  return response;
}

void mark_delivered(const std::shared_ptr<Undelivered>& guard) {
  if (guard) guard->run = nullptr;
}

Response not_ready_response() {
  Response response;
  response.status = 503;
  response.body = R"({"error":"starting","code":"starting"})";
  return response;
}

Response not_found_response(std::string_view path) {
  Response response;
  response.status = 404;
  response.body = R"({"code":"no_such_route","error":"not found","path":)";
  append_json_string(response.body, to_valid_utf8(path));
  response.body += '}';
  return response;
}

ParserLimits limits_of(const ServerSettings& settings) {
  return {settings.body_bytes_max, settings.header_bytes_max};
}

}  // namespace

std::array<asio::const_buffer, 2> Connection::PendingWrite::buffers() const {
  const std::size_t head_sent = std::min(sent, head.size());
  return {asio::buffer(head) + head_sent, asio::buffer(body) + (sent - head_sent)};
}

Connection::Connection(Worker& worker, Socket socket)
    : worker_(worker), socket_(std::move(socket)), parser_(limits_of(worker.shared().settings)) {}

Connection::~Connection() = default;

void Connection::start(Handle handle) {
  handle_ = handle;
  ErrorCode error;
  socket_.set_option(tcp::no_delay(true), error);
  if (!error) socket_.non_blocking(true, error);
  if (error) return close();
  active_us_ = worker_.now_us();
  deadline_us_ = active_us_ + worker_.shared().settings.idle_timeout_us;
  wait_readable();
}

// Waits without holding a buffer, at the cost of an extra system call. Used for idle connections.
void Connection::wait_readable() {
  reading_ = Reading::waiting;
  socket_.async_wait(Socket::wait_read, [self = shared_from_this()](const ErrorCode& error) {
    self->reading_ = Reading::none;
    if (self->state_ == State::closed) return;
    if (error) return self->on_read_error(error);
    self->start_read();
  });
}

void Connection::start_read() {
  if (reading_ != Reading::none || peer_closed_) return;
  auto handler = [self = shared_from_this()](const ErrorCode& error, std::size_t bytes) {
    self->on_read(error, bytes);
  };
  const std::span<char> space = state_ == State::receiving ? parser_.body_buffer() : std::span<char>{};
  if (!space.empty()) {
    reading_ = Reading::into_body;
    socket_.async_read_some(asio::buffer(space.data(), space.size()), std::move(handler));
    return;
  }
  reading_ = Reading::into_buffer;
  const std::span<char> free = buffer_.prepare(kReadBytesMin, kReadBytes);
  socket_.async_read_some(asio::buffer(free.data(), free.size()), std::move(handler));
}

void Connection::on_read(const ErrorCode& error, std::size_t bytes) {
  const Reading was = std::exchange(reading_, Reading::none);
  if (state_ == State::closed) return;
  if (error == asio::error::operation_aborted) {
    // sweep() cancelled the read to release the buffer.
    buffer_.release();
    return wait_readable();
  }
  if (error) return on_read_error(error);
  active_us_ = worker_.now_us();
  if (state_ == State::receiving && parser_.state() == ParseState::body) note_body_progress(bytes);
  if (was == Reading::into_body) {
    parser_.commit_body(bytes);
  } else {
    buffer_.commit(bytes);
  }
  switch (state_) {
    case State::idle:
    case State::receiving:
      return process();
    case State::parked:
      // Keep reading to detect a disconnect. Up to one buffer of pipelined data is retained.
      if (buffer_.size() < kReadBytes) start_read();
      return;
    case State::lingering:
      buffer_.consume(buffer_.size());
      return start_read();
    case State::throttled:
    case State::writing:
    case State::closed:
      return;
  }
}

// A half-closed client still gets its response, unless the handler registered on_disconnect(). In that case
// the request is abandoned so that a long poll does not leave a lease behind.
void Connection::on_read_error(const ErrorCode& error) {
  peer_closed_ = true;
  const bool end = error == asio::error::eof;
  if (end && state_ == State::writing) return;
  if (!end || state_ != State::parked) return close();
  responder_->disconnected.store(true);
  if (notify_disconnect(*responder_)) close();
}

bool Connection::notify_disconnect(Responder::Impl& impl) {
  UniqueFunction<void()> call;
  {
    const std::lock_guard lock(impl.mutex);
    call = std::move(impl.disconnect_callback);
    impl.disconnect_callback = nullptr;
  }
  if (!call) return false;
  call();
  return true;
}

void Connection::process() {
  const auto self = shared_from_this();
  while (step()) {
  }
}

// Parses buffered input. Returns true if it can make more progress without waiting.
bool Connection::step() {
  if (state_ != State::idle && state_ != State::receiving) return false;
  if (state_ == State::idle) {
    if (buffer_.size() == 0) {
      if (peer_closed_) return close(), false;
      return start_read(), false;
    }
    state_ = State::receiving;
    parser_.reset();
    deadline_us_ = worker_.now_us() + worker_.shared().settings.header_timeout_us;
  }
  const bool in_head = parser_.state() == ParseState::head;
  buffer_.consume(parser_.feed(buffer_.view()));
  if (parser_.state() == ParseState::failed) return reject_malformed(parser_.failure()), false;
  if (parser_.state() == ParseState::done) return dispatch();
  if (peer_closed_) return close(), false;
  if (parser_.state() == ParseState::body) {
    if (in_head) restart_body_deadlines();
    if (!reserve_body())
      return retry_body_later(worker_.now_us() + worker_.shared().settings.body_budget_wait_us), false;
  }
  if (buffer_.size() == 0 && !send_continue()) return close(), false;
  start_read();
  return false;
}

void Connection::restart_body_deadlines() {
  const std::int64_t now = worker_.now_us();
  deadline_us_ = now + worker_.shared().settings.body_progress_timeout_us;
  contended_deadline_us_ = now + kContendedRate.grace_us;
}

void Connection::note_body_progress(std::size_t bytes) {
  const ServerSettings& settings = worker_.shared().settings;
  const MinimumRate rate{settings.body_bytes_per_s_min, settings.body_progress_timeout_us};
  deadline_us_ = rate.postpone(deadline_us_, active_us_, bytes);
  contended_deadline_us_ = kContendedRate.postpone(contended_deadline_us_, active_us_, bytes);
}

// True when there is memory for the next read. Small bodies are not charged, so that uploads never delay
// them.
bool Connection::reserve_body() {
  const std::size_t bytes = parser_.body_storage_needed();
  if (bytes <= kInitialBodyBytesMax) return true;
  if (!body_charge_) body_charge_ = std::make_unique<BodyCharge>(worker_.shared().body_budget);
  return body_charge_->try_grow(bytes, parser_.body_size().value_or(0));
}

// Polls instead of queueing, so that a body which needs little is not held up by one which needs much.
void Connection::retry_body_later(std::int64_t give_up_us) {
  state_ = State::throttled;
  deadline_us_ = kNever;
  const auto timer = std::make_shared<asio::steady_timer>(worker_.context(), kBudgetPollInterval);
  timer->async_wait([this, self = shared_from_this(), timer, give_up_us](const ErrorCode&) {
    if (state_ != State::throttled) return;
    if (reserve_body()) {
      state_ = State::receiving;
      restart_body_deadlines();
      return process();
    }
    if (worker_.now_us() < give_up_us) return retry_body_later(give_up_us);
    parser_.discard_body();
    reject_body(body_budget_exhausted(worker_.shared().settings));
  });
}

// Responds to a request that was not read to its end. What follows on the connection is not a request.
void Connection::reject_body(Response response) {
  keep_alive_ = false;
  body_charge_.reset();
  path_.assign(parser_.path(), 0, kLoggedPathBytesMax);
  write(std::move(response));
}

bool Connection::body_too_slow(std::int64_t now_us) const {
  if (state_ != State::receiving || parser_.state() != ParseState::body) return false;
  if (now_us >= deadline_us_) return true;
  if (!body_charge_ || now_us < contended_deadline_us_ || !worker_.shared().body_budget->contended())
    return false;
  // Unread bytes mean that this thread was busy, not that the client is slow.
  ErrorCode error;
  return socket_.available(error) == 0;
}

bool Connection::send_continue() {
  if (!parser_.take_expects_continue()) return true;
  // Earlier responses have been written, so this line normally fits. If not, the connection is closed.
  constexpr std::string_view kLine = "HTTP/1.1 100 Continue\r\n\r\n";
  ErrorCode error;
  return socket_.write_some(asio::buffer(kLine), error) == kLine.size() && !error;
}

// Runs the handler. Returns true if the response was fully written and the connection can be reused.
bool Connection::dispatch() {
  const bool draining = worker_.shared().draining.load(std::memory_order_relaxed);
  keep_alive_ = parser_.keep_alive() && !draining;
  path_.assign(parser_.path(), 0, kLoggedPathBytesMax);
  Request request = parser_.take();
  std::unique_ptr<BodyCharge> charge = std::move(body_charge_);
  const std::shared_ptr<const Routes>& routes = worker_.routes();
  if (!routes) return write(not_ready_response());
  const Handler* handler = routes->find(request.method, request.path, request.params);
  if (handler == nullptr) return write(not_found_response(request.path));

  auto impl = std::make_shared<Responder::Impl>();
  impl->worker = worker_.shared_from_this();
  impl->routes = routes;
  impl->body_charge = std::move(charge);
  impl->connection = this;
  impl->dispatching = true;
  responder_ = impl;
  state_ = State::parked;
  deadline_us_ = kNever;
  (*handler)(std::move(request), Responder(impl));
  impl->dispatching = false;
  if (impl->inline_response) return write(std::move(*impl->inline_response));
  if (peer_closed_) {
    impl->disconnected.store(true);
    if (notify_disconnect(*impl)) close();
    return false;
  }
  if (buffer_.size() < kReadBytes) start_read();
  return false;
}

void Connection::send_deferred(Response response) {
  const auto self = shared_from_this();
  if (write(std::move(response))) process();
}

// Framing is lost after a parse error, so respond and close.
void Connection::reject_malformed(const ParseFailure& failure) {
  Response response;
  response.status = failure.status;
  response.content_type = "text/plain; charset=utf-8";
  response.body = failure.text;
  reject_body(std::move(response));
}

// Tries a synchronous write first. Returns true if it completed and the connection can be reused.
bool Connection::write(Response response) {
  detach_responder();
  if (worker_.shared().draining.load(std::memory_order_relaxed)) keep_alive_ = false;
  std::string& head = worker_.scratch();
  head.clear();
  append_response_head(head, response, {worker_.date(), keep_alive_, parser_.is_http_10()});
  if (status_has_no_body(response.status) || parser_.is_head_method()) response.body.clear();

  const std::array<asio::const_buffer, 2> buffers{asio::buffer(head), asio::buffer(response.body)};
  ErrorCode error;
  const std::size_t sent = socket_.write_some(buffers, error);
  if (error && error != asio::error::would_block) return close(), false;
  if (sent == head.size() + response.body.size()) {
    mark_delivered(response.undelivered);
    return finish_response();
  }
  pending_write_ = std::make_unique<PendingWrite>(
      PendingWrite{head, std::move(response.body), sent, std::move(response.undelivered)});
  state_ = State::writing;
  continue_write();
  return false;
}

// Avoids asio::async_write so that each partial write can extend the deadline.
void Connection::continue_write() {
  deadline_us_ = worker_.now_us() + worker_.shared().settings.write_timeout_us;
  socket_.async_write_some(pending_write_->buffers(),
                           [self = shared_from_this()](const ErrorCode& error, std::size_t bytes) {
                             if (self->state_ == State::closed) return;
                             if (error) return self->close();
                             self->pending_write_->sent += bytes;
                             if (self->pending_write_->left() > 0) return self->continue_write();
                             mark_delivered(self->pending_write_->undelivered);
                             self->pending_write_.reset();
                             if (self->finish_response()) self->process();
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
  ErrorCode error;
  socket_.shutdown(tcp::socket::shutdown_send, error);
  if (error) return close();
  buffer_.consume(buffer_.size());
  start_read();
}

void Connection::detach_responder() {
  if (!responder_) return;
  responder_->connection = nullptr;
  responder_.reset();
}

std::string Connection::peer() const {
  ErrorCode error;
  const tcp::endpoint endpoint = socket_.remote_endpoint(error);
  if (error) return "unknown";
  return endpoint.address().to_string() + ":" + std::to_string(endpoint.port());
}

void Connection::sweep(std::int64_t now_us) {
  if (body_too_slow(now_us)) {
    reject_body(body_timed_out(now_us >= deadline_us_ ? worker_.shared().settings.body_bytes_per_s_min
                                                      : kContendedRate.bytes_per_s));
    return close();  // no lingering: the pending read keeps the body's memory in use
  }
  if (now_us >= deadline_us_) {
    if (state_ == State::writing) worker_.log_write_timeout(peer(), path_, pending_write_->left());
    return close();
  }
  const bool quiet = state_ == State::idle || state_ == State::parked;
  if (!quiet || reading_ != Reading::into_buffer || now_us < active_us_ + kKeepBufferUs) return;
  if (buffer_.size() > 0) return;
  ErrorCode error;
  socket_.cancel(error);
}

void Connection::close_if_idle() {
  if (state_ == State::idle && buffer_.size() == 0) close();
}

void Connection::close() {
  if (state_ == State::closed) return;
  const auto self = shared_from_this();
  state_ = State::closed;
  ErrorCode error;
  socket_.close(error);
  pending_write_.reset();
  if (const std::shared_ptr<Responder::Impl> impl = responder_) {
    detach_responder();
    impl->disconnected.store(true);
    notify_disconnect(*impl);
  }
  worker_.remove(handle_);
}

}  // namespace queen::http::detail
