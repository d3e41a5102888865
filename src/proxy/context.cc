#include "proxy/context.h"

#include <fmt/format.h>

#include "base/text.h"

namespace queen::proxy {
namespace {

constexpr int kHandlersRunningMax = 512;
constexpr std::size_t kBodySpareBytes = 64;  // see http::Request::body

Task<void> run_handler(Logger log, TaskHandler handle, http::Request request, http::Responder responder) {
  try {
    responder.send(co_await handle(std::move(request)));
  } catch (const std::exception& failure) {
    log.error("handler_failed", {{"error", failure.what()}});  // the responder's destructor sends 500
  }
}

}  // namespace

http::Response error_response(int status, std::string_view code, std::string_view text) {
  http::Response response;
  response.status = status;
  response.body =
      fmt::format(R"({{"error":{},"code":{}}})", json_string(to_valid_utf8(text)), json_string(code));
  if (status == 503) response.headers.emplace_back("Retry-After", "1");
  return response;
}

http::Response unavailable_response(const Error& error) {
  return error_response(503, "unavailable", error.what);
}

Task<http::Response> call_broker(Context& context, std::string tenant, http::Method method,
                                 std::string target, std::string body) {
  http::Request request;
  request.method = method;
  const std::size_t question = target.find('?');
  request.path = target.substr(0, question);
  if (question != std::string::npos) request.query = target.substr(question + 1);
  request.body = std::move(body);
  request.body.reserve(request.body.size() + kBodySpareBytes);
  auto principal = std::make_shared<http::Principal>();
  principal->tenant = std::move(tenant);
  request.principal = std::move(principal);

  const http::Handler* handler = context.broker_routes->match(request);
  if (handler == nullptr)
    co_return error_response(404, "not_found", "the broker has no route " + request.path);
  co_return co_await callback_result<http::Response>(
      context.executor, [&](UniqueFunction<void(http::Response)> done) {
        (*handler)(std::move(request), http::Responder::to_callback(std::move(done)));
      });
}

http::Handler on_executor(Context& context, Sender sender, TaskHandler handle) {
  std::atomic<int>& running = context.handlers_of_sender.at(static_cast<std::size_t>(sender));
  return [&context, &running, handle = std::move(handle)](http::Request request, http::Responder responder) {
    if (++running > kHandlersRunningMax) {
      --running;
      const auto text = fmt::format("{} administrative requests are in progress; retry", kHandlersRunningMax);
      return responder.send(error_response(503, "unavailable", text));
    }
    ++context.handlers_running;
    spawn(context.executor, run_handler(context.log, handle, std::move(request), std::move(responder)),
          [&context, &running] {
            --running;
            --context.handlers_running;
          });
  };
}

}  // namespace queen::proxy
