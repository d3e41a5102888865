#include "http/detail/request_parser.h"
#include "http/detail/responder_impl.h"
#include "http/detail/worker.h"

namespace queen::http {

namespace {

Response dropped_response() {
  Response response;
  response.status = 500;
  response.body = R"({"error":"the request was dropped without a response","code":"internal"})";
  return response;
}

}  // namespace

Responder::Responder(std::shared_ptr<Impl> impl) : impl_(std::move(impl)) {}
Responder::Responder(Responder&&) noexcept = default;

// NOLINTNEXTLINE(bugprone-exception-escape): Asio throws here only on resource exhaustion
Responder& Responder::operator=(Responder&& other) noexcept {
  if (this == &other) return *this;
  if (impl_) send(dropped_response());
  impl_ = std::move(other.impl_);
  return *this;
}

// NOLINTNEXTLINE(bugprone-exception-escape): Asio throws here only on resource exhaustion
Responder::~Responder() {
  if (impl_) send(dropped_response());
}

void Responder::send(Response response) {
  const std::shared_ptr<Impl> impl = std::move(impl_);
  if (!impl) return;
  if (impl->worker->on_own_thread() && impl->dispatching) {
    impl->inline_response = std::move(response);
    return;
  }
  impl->worker->post_response(impl, std::move(response));
}

void Responder::on_disconnect(UniqueFunction<void()> callback) {
  if (!impl_) return;
  {
    const std::lock_guard lock(impl_->mutex);
    impl_->disconnect_callback = std::move(callback);
    impl_->body_charge.reset();
  }
  // The connection sets `disconnected` before reading the callback, so at least one side sees the other.
  if (impl_->disconnected.load()) impl_->worker->post_disconnect(impl_);
}

bool Responder::reserve_body(std::uint64_t bytes) {
  if (bytes <= detail::kInitialBodyBytesMax) return true;
  const std::lock_guard lock(impl_->mutex);
  if (!impl_->body_charge)
    impl_->body_charge = std::make_unique<detail::BodyCharge>(impl_->worker->shared().body_budget);
  return impl_->body_charge->try_grow(bytes);
}

bool Responder::client_gone() const {
  return impl_ && impl_->disconnected.load();
}

}  // namespace queen::http
