// The part of Connection that reads requests and enforces timeouts.
#include "http/detail/connection.h"

#include <fmt/format.h>

#include "http/detail/error_responses.h"

namespace queen::http::detail {

namespace {

constexpr std::size_t kReadBytesMin = 1U << 10;
// The read buffer is released after this much inactivity.
constexpr std::int64_t kKeepBufferUs = 5'000'000;
// A body that holds memory which others are waiting for must arrive this fast.
constexpr MinimumRate kContendedRate{.bytes_per_s = 1 << 20, .grace_us = 2 * kSecondUs};
constexpr std::chrono::milliseconds kBudgetPollInterval{10};

ParserLimits limits_of(const ServerSettings& settings) {
  return {settings.body_bytes_max, settings.header_bytes_max};
}

}  // namespace

Connection::Connection(Worker& worker, Socket socket)
    : worker_(worker),
      stream_(std::move(socket), worker.shared().certificate.get()),
      parser_(limits_of(worker.shared().settings)) {}

Connection::~Connection() = default;

void Connection::start(Handle handle) {
  handle_ = handle;
  if (!stream_.open()) return close();
  active_us_ = worker_.now_us();
  deadline_us_ = active_us_ + worker_.shared().settings.idle_timeout_us;
  wait_readable();
}

// Waits without holding a buffer, at the cost of an extra system call. Used for idle connections.
void Connection::wait_readable() {
  reading_ = Reading::waiting;
  stream_.async_wait_readable([self = shared_from_this()](const ErrorCode& error) {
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
    stream_.async_read_some(space, std::move(handler));
    return;
  }
  reading_ = Reading::into_buffer;
  stream_.async_read_some(buffer_.prepare(kReadBytesMin, kReadBytes), std::move(handler));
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
      return discard_input();
    case State::deferred:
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
  if (end && (state_ == State::writing || state_ == State::deferred)) return;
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
  if (parser_.state() == ParseState::head && !receive_head()) return state_ == State::idle;
  if (parser_.state() == ParseState::body) buffer_.consume(parser_.feed(buffer_.view()));
  if (parser_.state() == ParseState::failed)
    return reject_body(plain_text_response(parser_.failure().status, parser_.failure().text)), false;
  if (parser_.state() == ParseState::done) return dispatch();
  if (peer_closed_) return close(), false;
  if (parser_.state() == ParseState::body && !reserve_body())
    return retry_body_later(worker_.now_us() + worker_.shared().settings.body_budget_wait_us), false;
  if (buffer_.size() == 0 && !send_continue()) return close(), false;
  start_read();
  return false;
}

// Returns false if the request was rejected or is waiting for the guard.
bool Connection::receive_head() {
  if (worker_.shared().certificate && !stream_.encrypted())
    return reject_body(plain_text_response(400, "plain HTTP was sent to an HTTPS port; use https://\n")),
           false;
  buffer_.consume(parser_.feed_head(buffer_.view()));
  if (parser_.state() == ParseState::head || parser_.state() == ParseState::failed) return true;
  match_route();
  if (!ask_guard(Retried::no)) return false;
  if (parser_.state() == ParseState::body) restart_body_deadlines();
  return true;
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

bool Connection::body_too_slow(std::int64_t now_us) const {
  if (state_ != State::receiving || parser_.state() != ParseState::body) return false;
  if (now_us >= deadline_us_) return true;
  if (!body_charge_ || now_us < contended_deadline_us_ || !worker_.shared().body_budget->contended())
    return false;
  // Unread bytes mean that this thread was busy, not that the client is slow.
  return !stream_.has_input();
}

void Connection::detach_responder() {
  if (!responder_) return;
  responder_->connection = nullptr;
  responder_.reset();
}

void Connection::sweep(std::int64_t now_us) {
  if (body_too_slow(now_us)) {
    reject_body(body_timed_out(now_us >= deadline_us_ ? worker_.shared().settings.body_bytes_per_s_min
                                                      : kContendedRate.bytes_per_s));
    return close();  // no lingering: the pending read keeps the body's memory in use
  }
  // Until the handshake is complete, active_us_ is the time of the accept.
  if (stream_.handshaking() && now_us >= active_us_ + worker_.shared().settings.header_timeout_us)
    return close();
  if (now_us >= deadline_us_) {
    if (state_ == State::writing) {
      worker_.log_write_timeout(fmt::format("{}:{}", stream_.peer_address(), stream_.peer_port()), path_,
                                pending_write_->left());
    }
    return close();
  }
  const bool quiet = state_ == State::idle || state_ == State::parked;
  if (!quiet || reading_ != Reading::into_buffer || now_us < active_us_ + kKeepBufferUs) return;
  if (buffer_.size() == 0) stream_.cancel();
}

void Connection::close_if_idle() {
  if (state_ == State::idle && buffer_.size() == 0) close();
}

void Connection::close() {
  if (state_ == State::closed) return;
  const auto self = shared_from_this();
  state_ = State::closed;
  stream_.close();
  route_ = {};
  pending_write_.reset();
  if (const std::shared_ptr<Responder::Impl> impl = responder_) {
    detach_responder();
    impl->disconnected.store(true);
    notify_disconnect(*impl);
  }
  worker_.remove(handle_);
}

}  // namespace queen::http::detail
