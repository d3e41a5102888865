#include "http/detail/relayed_request.h"

#include <fmt/format.h>

#include "http/detail/error_responses.h"

namespace queen::http::detail {
namespace {

void guard_and_run(const std::shared_ptr<Responder::Impl>& impl, Request request, bool retried) {
  if (!impl->routes) return impl->done(not_ready_response());
  const Handler* handler = impl->routes->match(request);
  Verdict verdict = impl->routes->guard() ? impl->routes->guard()(request, retried) : Verdict();
  if (verdict.wait && !verdict.rejection && !retried) {
    auto again = [impl, request = std::move(request)]() mutable {
      guard_and_run(impl, std::move(request), true);
    };
    return verdict.wait(
        [worker = impl->worker, again = std::move(again)]() mutable { worker->post_task(std::move(again)); });
  }
  Responder responder(impl);
  responder.add_filter(std::move(verdict.filter));
  if (verdict.rejection) return responder.send(*std::move(verdict.rejection));
  if (verdict.wait) return responder.send(dropped_response());
  if (handler == nullptr) return responder.send(not_found_response(request.path));
  const ServerSettings& settings = impl->worker->shared().settings;
  const std::uint64_t bytes_max =
      std::min(settings.body_bytes_max, verdict.body_bytes_max.value_or(UINT64_MAX));
  if (request.body.size() > bytes_max)
    return responder.send(
        plain_text_response(413, fmt::format("the body may have at most {} bytes\n", bytes_max)));
  // The body is in memory already, so it cannot wait for the budget.
  if (!responder.reserve(request, request.body.size(), 0))
    return responder.send(body_budget_exhausted(settings));
  (*handler)(std::move(request), std::move(responder));
}

}  // namespace

void serve_relayed(std::shared_ptr<Worker> worker, Request request, std::stop_token cancelled,
                   UniqueFunction<void(Response)> done) {
  const auto impl = std::make_shared<Responder::Impl>();
  {
    Shared& shared = worker->shared();
    const MutexLock lock(shared.routes_mutex);
    impl->routes = shared.routes;
  }
  impl->worker = std::move(worker);
  impl->done = std::move(done);
  impl->cancelled = std::move(cancelled);
  guard_and_run(impl, std::move(request), false);
}

}  // namespace queen::http::detail
