#include <fmt/format.h>

#include "http/detail/connection.h"
#include "http/detail/error_responses.h"
#include "http/detail/request_parser.h"
#include "http/detail/responder_impl.h"
#include "http/detail/worker.h"

namespace queen::http {

Responder::Responder(std::shared_ptr<Impl> impl) : impl_(std::move(impl)) {}
Responder::Responder(Responder&&) noexcept = default;

// NOLINTNEXTLINE(bugprone-exception-escape): Asio throws here only on resource exhaustion
Responder& Responder::operator=(Responder&& other) noexcept {
  if (this == &other) return *this;
  if (!sent()) send(detail::dropped_response());
  impl_ = std::move(other.impl_);
  return *this;
}

// NOLINTNEXTLINE(bugprone-exception-escape): Asio throws here only on resource exhaustion
Responder::~Responder() {
  if (!sent()) send(detail::dropped_response());
}

Responder Responder::to_callback(UniqueFunction<void(Response)> done) {
  auto impl = std::make_shared<Impl>();
  impl->done = std::move(done);
  return Responder(std::move(impl));
}

void Responder::add_filter(ResponseFilter filter) {
  if (!sent() && filter) impl_->filters.push_back(std::move(filter));
}

void Responder::drop_filters() {
  if (!sent()) impl_->filters.clear();
}

void Responder::send(Response response) {
  const std::shared_ptr<Impl> impl = impl_;
  if (!impl || impl->sent.exchange(true)) return;

  // The worker runs the filters: the sender is often the apply thread, for which all writes wait.
  const bool is_on_worker = impl->worker && impl->worker->on_own_thread();
  if (impl->worker && !(is_on_worker && impl->dispatching)) {
    // The sender may hold locks, so only a response that runs no other code bypasses the mailbox.
    if (is_on_worker && impl->connection != nullptr && impl->filters.empty() &&
        detail::Connection::only_buffers(response))
      return impl->connection->write(std::move(response));
    return impl->worker->post_response(impl, std::move(response));
  }

  impl->run_filters(response);
  if (impl->done) return impl->done(std::move(response));
  impl->inline_response = std::move(response);
}

bool Responder::sent() const {
  return !impl_ || impl_->sent.load();
}

void Responder::post(UniqueFunction<void()> work) {
  // `work` may destroy this responder before the call returns.
  const std::shared_ptr<detail::Worker> worker = impl_->worker;
  if (!worker) return work();
  worker->post_work(impl_, std::move(work));
}

void Responder::on_disconnect(UniqueFunction<void()> callback) {
  if (sent()) return;
  {
    const MutexLock lock(impl_->mutex);
    impl_->disconnect_callback = std::move(callback);
    impl_->body_charge.reset();
  }
  // The connection sets `disconnected` before reading the callback, so at least one side sees the other.
  if (impl_->disconnected.load() && impl_->worker) impl_->worker->post_disconnect(impl_);
  if (!impl_->cancelled.stop_possible()) return;
  impl_->on_cancel = std::make_unique<std::stop_callback<UniqueFunction<void()>>>(
      impl_->cancelled, [weak = std::weak_ptr(impl_)] {
        if (const auto impl = weak.lock()) impl->worker->post_disconnect(impl);
      });
}

Status Responder::reserve(const Request& request, std::uint64_t bytes, std::uint64_t copy_bytes) {
  constexpr std::uint64_t kFreeCopyBytes = 2 << 20;
  if ((bytes <= detail::kInitialBodyBytesMax && copy_bytes <= kFreeCopyBytes) || !impl_->worker) return {};
  const MutexLock lock(impl_->mutex);
  std::shared_ptr<detail::BodyCharge>& charge = impl_->body_charge;
  if (!charge)
    charge = std::make_shared<detail::BodyCharge>(impl_->worker->shared().body_budget, account_of(request));
  const std::uint64_t total = bytes + copy_bytes;
  if (total > charge->bytes_max())
    return Error{
        Errc::invalid,
        fmt::format("the request, its copies and its response need {} bytes of memory, and the limit "
                    "is {}; split the request, or give the node more memory",
                    total, charge->bytes_max())};
  if (charge->try_grow(std::max(bytes, total / detail::BodyBudget::kCopies))) return {};
  return Error{Errc::busy, "other requests fill QUEEN_HTTP_BODY_BUDGET_MB; retry later"};
}

bool Responder::keep_waiting(std::int64_t waited_us) {
  const MutexLock lock(impl_->mutex);
  return !client_gone() &&
         impl_->body_charge->keep_waiting(waited_us, impl_->worker->shared().settings.body_budget_wait_us);
}

std::string Responder::take_buffer() {
  if (!impl_ || !impl_->worker || !impl_->worker->on_own_thread()) return {};
  return impl_->worker->spare().take_response_body();
}

void Responder::recycle(Request& finished) {
  if (impl_ && impl_->worker && impl_->worker->on_own_thread()) impl_->worker->spare().put_request(finished);
}

bool Responder::client_gone() const {
  return impl_ && impl_->disconnected.load();
}

}  // namespace queen::http
