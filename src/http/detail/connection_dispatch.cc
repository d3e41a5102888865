// The part of Connection that routes a request, asks the guard and runs the handler.
#include "http/detail/connection.h"
#include "http/detail/error_responses.h"

namespace queen::http::detail {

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
  if (!route_.table || !route_.table->guard()) return true;
  Verdict verdict = route_.table->guard()(parser_.head(), retried == Retried::yes);
  if (verdict.wait && !verdict.rejection) {
    if (retried == Retried::no) return wait_for_guard(std::move(verdict)), false;
    verdict.rejection = dropped_response();
  }
  route_.filter = std::move(verdict.filter);
  if (verdict.rejection) return reject_head(std::move(*verdict.rejection)), false;
  if (verdict.body_bytes_max) parser_.lower_body_limit(*verdict.body_bytes_max);
  return true;
}

void Connection::wait_for_guard(Verdict verdict) {
  state_ = State::deferred;
  deadline_us_ = worker_.now_us() + worker_.shared().settings.header_timeout_us;
  // The callback may outlive the connection and the server.
  verdict.wait([worker = worker_.shared_from_this(), weak = weak_from_this()] {
    asio::post(worker->context(), [weak] {
      if (const auto self = weak.lock()) self->retry_guard();
    });
  });
}

void Connection::retry_guard() {
  if (state_ != State::deferred) return;
  state_ = State::receiving;
  if (ask_guard(Retried::yes)) restart_body_deadlines();
  process();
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
bool Connection::write_own(Response response) {
  MatchedRoute route = std::exchange(route_, {});
  if (route.filter) route.filter(response);
  return write(std::move(response));
}

// Runs the handler. Returns true if the response was fully written and the connection can be reused.
bool Connection::dispatch() {
  Request request = take_request();
  std::unique_ptr<BodyCharge> charge = std::move(body_charge_);
  if (!route_.table) return write_own(not_ready_response());
  if (route_.handler == nullptr) return write_own(not_found_response(request.path));

  auto impl = std::make_shared<Responder::Impl>();
  impl->worker = worker_.shared_from_this();
  impl->routes = std::move(route_.table);
  if (route_.filter) impl->filters.push_back(std::exchange(route_.filter, nullptr));
  impl->body_charge = std::move(charge);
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
    return false;
  }
  if (buffer_.size() < kReadBytes) start_read();
  return false;
}

void Connection::send_deferred(Response response) {
  const auto self = shared_from_this();
  if (write(std::move(response))) process();
}

}  // namespace queen::http::detail
