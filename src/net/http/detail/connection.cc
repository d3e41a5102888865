#include "http/detail/connection.h"

#include <fmt/format.h>

#include <array>

#include "base/async/frame_allocator.h"
#include "http/detail/error_responses.h"
#include "http/detail/response_head.h"

namespace queen::http::detail {

namespace {

constexpr std::size_t kReadBytesMin = 1U << 10;
constexpr std::size_t kLongHeadBytes = 2U << 10;
// The read buffer is released after this much inactivity.
constexpr std::int64_t kKeepBufferUs = 5'000'000;
// A body up to this size is copied behind its head, and waits for the end of the turn.
constexpr std::size_t kCopiedBodyBytesMax = 2U << 10;

ParserLimits limits_of(const ServerSettings& settings) {
  return {settings.body_bytes_max, settings.header_bytes_max};
}

}  // namespace

Connection::Connection(Worker& worker, Socket socket)
    : worker_(worker),
      stream_(std::move(socket), worker.shared().certificate.get()),
      parser_(limits_of(worker.shared().settings)) {}

void Connection::start(Handle handle) {
  handle_ = handle;
  if (!worker_.poller().watch(stream_.descriptor(), static_cast<WorkerConnection*>(this))) return close();
  active_us_ = worker_.now_us();
  deadline_us_ = active_us_ + worker_.shared().settings.idle_timeout_us;
  start_read();
}

void Connection::schedule() {
  if (!std::exchange(scheduled_, true)) worker_.run_soon(shared_from_this());
}

void Connection::on_events(std::uint32_t events) {
  stream_.on_events(events);
  if (!slot->has_spoken() && stream_.may_read()) slot->note_input(worker_.now_us());
  if (state_ == State::writing || (reading_ && stream_.may_read())) schedule();
}

void Connection::start_read() {
  reading_ = !peer_closed_;
  if (reading_ && stream_.may_read()) schedule();
}

void Connection::receive() {
  scheduled_ = false;
  if (state_ == State::closed || !reading_ || !stream_.may_read()) return;
  if (state_ == State::idle && buffer_.size() == 0 && parser_.head_bytes() >= kLongHeadBytes)
    return receive_long_head();
  const std::span<char> body = state_ == State::receiving ? parser_.body_buffer() : std::span<char>{};
  const std::size_t bytes = read(body.empty() ? buffer_.prepare(kReadBytesMin, kReadBytes) : body);
  if (bytes == 0) return;
  if (state_ == State::receiving && parser_.state() == ParseState::body) note_body_progress(bytes);
  if (body.empty()) {
    buffer_.commit(bytes);
  } else {
    parser_.commit_body(bytes);
  }
}

// A client that has sent a long head, usually for its token, will do so again. In the buffers of many
// connections such heads would fill the CPU's cache, so they are parsed at once, from the same stack memory.
void Connection::receive_long_head() {
  alignas(64) std::array<char, kReadBytes> space;
  std::string_view input(space.data(), read(space));
  if (input.empty()) return;
  begin_request();
  input.remove_prefix(parser_.feed_head(input));
  buffer_.commit(input.copy(buffer_.prepare(input.size(), kReadBytes).data(), input.size()));
  if (parser_.state() != ParseState::head) receive_head();  // while the token is in the cache
}

// Returns 0 if there is no input, in which case the connection may have closed.
std::size_t Connection::read(std::span<char> space) {
  const auto [bytes, input] = stream_.read_some(space);
  if (input != Received::Input::open) return on_input_closed(input), 0;
  if (bytes == 0) return 0;
  reading_ = false;
  active_us_ = worker_.recent_us();
  return bytes;
}

void Connection::process() {
  switch (state_) {
    case State::idle:
    case State::receiving:
      return parse();
    case State::parked:
      // Keep reading to detect a disconnect. Up to one buffer of pipelined data is retained.
      if (buffer_.size() < kReadBytes) start_read();
      return;
    case State::writing:
      return worker_.send_soon(shared_from_this());
    case State::lingering:
      return discard_input();
    case State::deferred:
    case State::throttled:
    case State::closed:
      return;
  }
}

// A half-closed client still gets its response, unless the handler registered on_disconnect(). In that case
// the request is abandoned so that a long poll does not leave a lease behind.
void Connection::on_input_closed(Received::Input how) {
  peer_closed_ = true;
  reading_ = false;
  if (how == Received::Input::broken || state_ == State::throttled || state_ == State::lingering)
    return close();
  if (state_ != State::parked) return;
  responder_->disconnected.store(true);
  if (notify_disconnect(*responder_)) close();
}

bool Connection::notify_disconnect(Responder::Impl& impl) {
  UniqueFunction<void()> call;
  {
    const MutexLock lock(impl.mutex);
    call = std::move(impl.disconnect_callback);
  }
  if (!call) return false;
  call();
  return true;
}

void Connection::begin_request() {
  state_ = State::receiving;
  routed_ = false;
  slot->note_busy(active_us_);
  parser_.reset(worker_.spare().take_request());
  deadline_us_ = worker_.recent_us() + worker_.shared().settings.header_timeout_us;
}

void Connection::parse() {
  if (state_ == State::idle) {
    if (buffer_.size() == 0) return peer_closed_ ? close() : start_read();
    begin_request();
  }
  if (!routed_ && !receive_head()) return;
  if (parser_.state() == ParseState::body) buffer_.consume(parser_.feed(buffer_.view()));
  if (parser_.state() == ParseState::failed)
    return reject_body(plain_text_response(parser_.failure().status, parser_.failure().text));
  if (parser_.state() == ParseState::done) return dispatch();
  if (peer_closed_) return close();
  if (parser_.state() == ParseState::body && !reserve_body()) return throttle();
  if (buffer_.size() == 0 && !send_continue()) return close();
  start_read();
}

// Returns false if the request was rejected or is waiting for the guard.
bool Connection::receive_head() {
  if (worker_.shared().certificate && !stream_.encrypted())
    return reject_body(plain_text_response(400, "plain HTTP was sent to an HTTPS port; use https://\n")),
           false;
  if (parser_.state() == ParseState::head) buffer_.consume(parser_.feed_head(buffer_.view()));
  if (parser_.state() == ParseState::head || parser_.state() == ParseState::failed) return true;
  routed_ = true;
  match_route();
  if (!ask_guard(Retried::no)) return false;
  if (parser_.state() == ParseState::body) restart_body_deadlines();
  return true;
}

void Connection::restart_body_deadlines() {
  const std::int64_t now = worker_.recent_us();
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
  if (!body_charge_)
    body_charge_ = std::make_shared<BodyCharge>(worker_.shared().body_budget, account_of(parser_.head()));
  return body_charge_->try_receive(bytes, parser_.body_size().value_or(0));
}

// Polls instead of queueing, so that a body which needs little is not held up by one which needs much.
void Connection::throttle() {
  state_ = State::throttled;
  deadline_us_ = kNever;
  throttled_since_us_ = worker_.now_us();
  worker_.retry_soon(shared_from_this());
}

void Connection::retry_body() {
  if (state_ != State::throttled) return;
  if (reserve_body()) {
    state_ = State::receiving;
    restart_body_deadlines();
    return parse();
  }
  const std::int64_t wait_us = worker_.shared().settings.body_budget_wait_us;
  if (body_charge_->keep_waiting(worker_.now_us() - throttled_since_us_, wait_us))
    return worker_.retry_soon(shared_from_this());
  parser_.discard_body();
  reject_body(body_budget_exhausted(worker_.shared().settings));
}

bool Connection::body_too_slow(std::int64_t now_us) const {
  if (state_ != State::receiving || parser_.state() != ParseState::body) return false;
  if (now_us >= deadline_us_) return true;
  if (!body_charge_ || now_us < contended_deadline_us_ || !body_charge_->delays_others()) return false;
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
    send();
    return close();  // no lingering, which would keep the body's memory in use
  }
  // Until the handshake is complete, active_us_ is the time of the accept.
  if (stream_.handshaking() && now_us >= active_us_ + worker_.shared().settings.header_timeout_us)
    return close();
  const bool reads_too_slowly =
      output_.charge && now_us >= contended_deadline_us_ && output_.charge->delays_others();
  if (now_us >= deadline_us_ || reads_too_slowly) {
    if (state_ == State::writing) {
      worker_.log_write_timeout(fmt::format("{}:{}", stream_.peer_address(), stream_.peer_port()), path_,
                                output_.left());
    }
    return close();
  }
  // The handler may have become a long poll since the eviction.
  if (evicted_ && state_ == State::parked) notify_disconnect(*std::shared_ptr(responder_));
  const bool quiet = state_ == State::idle || state_ == State::parked;
  if (!quiet || buffer_.size() > 0 || now_us < active_us_ + kKeepBufferUs) return;
  buffer_.release();
  output_.head.shrink_to_fit();
}

void Connection::close_if_idle() {
  if (state_ == State::idle && buffer_.size() == 0) close();
}

void Connection::evict() {
  const auto self = shared_from_this();
  evicted_ = true;
  keep_alive_ = false;
  switch (state_) {
    case State::parked:
      notify_disconnect(*std::shared_ptr(responder_));
      return;
    case State::writing:
      deadline_us_ = std::min(deadline_us_, worker_.now_us() + kEvictedWriteUs);
      return;
    case State::receiving:
    case State::deferred:
    case State::throttled: {
      const ServerSettings& settings = worker_.shared().settings;
      if (parser_.state() == ParseState::body) parser_.discard_body();
      return reject_body(slot->logged_in() ? tenant_has_its_connections(settings)
                                           : no_room_without_login(settings));
    }
    case State::idle:
    case State::lingering:
    case State::closed:
      return close();
  }
}

void Connection::close() {
  if (state_ == State::closed) return;
  const auto self = shared_from_this();
  state_ = State::closed;
  worker_.poller().forget(stream_.descriptor());
  stream_.close();
  route_ = {};
  output_ = {};
  if (const std::shared_ptr<Responder::Impl> impl = responder_) {
    detach_responder();
    impl->disconnected.store(true);
    notify_disconnect(*impl);
  }
  worker_.remove(handle_);
}

// The table is chosen once, here, so the handler always belongs to the guard that saw the request.
void Connection::match_route() {
  Request& head = parser_.head();
  head.peer_address = stream_.peer_address();
  head.over_tls = stream_.encrypted();
  route_.table = worker_.routes();
  route_.handler = route_.table ? route_.table->match(head) : nullptr;
}

// Returns true if the request is admitted. Otherwise it is waiting, or its rejection is being sent.
bool Connection::ask_guard(Retried retried) {
  if (!worker_.shared().settings.has_logins) worker_.shared().limit.exempt(*slot);
  if (!route_.table || !route_.table->guard()) return true;
  Verdict verdict = route_.table->guard()(parser_.head(), retried == Retried::yes);
  if (verdict.wait && !verdict.rejection) {
    if (retried == Retried::no) return wait_for_guard(std::move(verdict)), false;
    verdict.rejection = dropped_response();
  }
  route_.filter = std::move(verdict.filter);
  if (verdict.rejection) return reject_head(std::move(*verdict.rejection)), false;
  if (const Principal* sender = parser_.head().principal.get();
      sender && !worker_.log_in(*slot, sender->tenant))
    return reject_body(tenant_has_its_connections(worker_.shared().settings)), false;
  if (verdict.body_bytes_max) parser_.lower_body_limit(*verdict.body_bytes_max);
  return true;
}

void Connection::wait_for_guard(Verdict verdict) {
  state_ = State::deferred;
  deadline_us_ = worker_.now_us() + worker_.shared().settings.header_timeout_us;
  // The callback may outlive the connection and the server.
  verdict.wait([worker = worker_.shared_from_this(), weak = weak_from_this()] {
    worker->post_task([weak] {
      if (const auto self = weak.lock()) self->retry_guard();
    });
  });
}

void Connection::retry_guard() {
  if (state_ != State::deferred) return;
  state_ = State::receiving;
  if (!ask_guard(Retried::yes)) return;
  restart_body_deadlines();
  parse();
}

// The connection stays open only if the whole body has already arrived.
void Connection::reject_head(Response response) {
  buffer_.consume(parser_.skip_body(buffer_.view()));
  if (parser_.state() != ParseState::done) return reject_body(std::move(response));
  take_request();
  write_own(std::move(response));
}

Request Connection::take_request() {
  keep_alive_ = parser_.keep_alive() && !worker_.shared().draining.load(std::memory_order_relaxed);
  path_.assign(parser_.head().path, 0, kLoggedPathBytesMax);
  return parser_.take();
}

// Responds to a request that was not read to its end. What follows on the connection is not a request.
void Connection::reject_body(Response response) {
  keep_alive_ = false;
  body_charge_.reset();
  path_.assign(parser_.head().path, 0, kLoggedPathBytesMax);
  write_own(std::move(response));
}

// Like write(), for a response that does not come from a handler.
void Connection::write_own(Response response) {
  MatchedRoute route = std::exchange(route_, {});
  if (route.filter) route.filter(response);
  write(std::move(response));
}

void Connection::dispatch() {
  Request request = take_request();
  std::shared_ptr<BodyCharge> charge = std::move(body_charge_);
  if (!route_.table) return write_own(not_ready_response());
  if (route_.handler == nullptr) return write_own(not_found_response(request.path));

  auto impl = make_pooled<Responder::Impl>();
  impl->worker = worker_.shared_from_this();
  impl->routes = std::move(route_.table);
  if (route_.filter) impl->filters.push_back(std::exchange(route_.filter, nullptr));
  if (charge) {
    const MutexLock lock(impl->mutex);
    impl->body_charge = std::move(charge);
  }
  impl->connection = this;
  impl->dispatching = true;
  responder_ = impl;
  state_ = State::parked;
  deadline_us_ = kNever;
  (*route_.handler)(std::move(request), Responder(impl));
  impl->dispatching = false;
  if (impl->inline_response) return write(std::move(*impl->inline_response));
  if (peer_closed_) {
    impl->disconnected.store(true);
    if (notify_disconnect(*impl)) close();
  } else if (buffer_.size() < kReadBytes) {
    start_read();
  }
}

namespace {

// How long to wait for more input after the final response. Closing a socket with unread data sends a RST,
// which can make the client lose the response.
constexpr std::int64_t kLingerUs = 3'000'000;

}  // namespace

bool Connection::send_continue() {
  if (!parser_.take_expects_continue()) return true;
  // Earlier responses have been written, so this line normally fits. If not, the connection is closed.
  constexpr std::string_view kLine = "HTTP/1.1 100 Continue\r\n\r\n";
  return stream_.write_some({kLine, {}}) == kLine.size();
}

bool Connection::only_buffers(const Response& response) {
  return response.body.size() <= kCopiedBodyBytesMax && !response.undelivered;
}

void Connection::write(Response response) {
  // A response may repeat its request, so a large one stays charged until it has been written.
  if (responder_ && response.body.size() > kInitialBodyBytesMax) {
    const MutexLock lock(responder_->mutex);
    output_.charge = responder_->body_charge;
    contended_deadline_us_ = worker_.now_us() + kContendedRate.grace_us;
  }
  detach_responder();
  if (worker_.shared().draining.load(std::memory_order_relaxed)) keep_alive_ = false;
  state_ = State::writing;
  deadline_us_ =
      worker_.recent_us() + (evicted_ ? kEvictedWriteUs : worker_.shared().settings.write_timeout_us);
  append_response_head(output_.head, response, {worker_.date(), keep_alive_, parser_.is_http_10()});
  if (status_has_no_body(response.status) || parser_.is_head_method()) response.body.clear();

  const bool is_charged = response.charge || response.undelivered;
  if (!is_charged && response.body.size() >= ResponseBudget::kChargedBytesMin)
    response.charge = ResponseBudget::of_process()->charge(response.body.size());
  output_.response_charge = std::move(response.charge);
  output_.undelivered = std::move(response.undelivered);

  auto self = shared_from_this();
  if (response.body.size() <= kCopiedBodyBytesMax) {
    output_.head += response.body;
    worker_.spare().put_response_body(response.body);
    return worker_.send_soon(std::move(self));
  }
  output_.body = std::move(response.body);
  send();
  // A client that does not read must not hold a spare buffer, which no budget counts.
  if (output_.body.capacity() <= SpareBuffers::kResponseBytesMax) output_.body.shrink_to_fit();
}

// Each partial write extends the deadline.
void Connection::send() {
  if (state_ != State::writing) return;
  const auto sent = stream_.write_some(skip_bytes({output_.head, output_.body}, output_.sent));
  if (!sent) return close();
  if (*sent == 0) return;
  output_.sent += *sent;
  if (output_.left() == 0) return finish_response();
  deadline_us_ = evicted_ ? kContendedRate.postpone(deadline_us_, worker_.now_us(), *sent)
                          : worker_.now_us() + worker_.shared().settings.write_timeout_us;
  contended_deadline_us_ = kContendedRate.postpone(contended_deadline_us_, worker_.now_us(), *sent);
  schedule();
}

void Connection::finish_response() {
  if (const auto delivered = std::move(output_.undelivered)) delivered->run = nullptr;
  std::string body = std::move(output_.body);
  worker_.spare().put_response_body(body);
  output_.head.clear();
  output_.body.clear();
  output_.sent = 0;
  output_.charge.reset();
  output_.response_charge.reset();
  if (!keep_alive_) return linger();
  state_ = State::idle;
  const std::int64_t now_us = worker_.recent_us();
  slot->note_idle(now_us);
  deadline_us_ = now_us + worker_.shared().settings.idle_timeout_us;
  if (buffer_.size() > 0) return schedule();
  if (peer_closed_ || worker_.shared().draining.load(std::memory_order_relaxed)) return close();
  start_read();
}

void Connection::linger() {
  const bool whole = parser_.state() == ParseState::done && buffer_.size() == 0;
  if (whole || peer_closed_ || (evicted_ && !stream_.has_input())) return close();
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
  if (discarded_bytes_ <= settings.body_bytes_max && !evicted_) {
    const MinimumRate rate{settings.body_bytes_per_s_min, kLingerUs};
    deadline_us_ = rate.postpone(deadline_us_, worker_.now_us(), buffer_.size());
  }
  buffer_.consume(buffer_.size());
  start_read();
}

}  // namespace queen::http::detail
