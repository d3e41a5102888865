// State shared by a Responder and its connection. May outlive the server.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <thread>

#include "base/mutex.h"
#include "base/small_vector.h"
#include "http/detail/body_budget.h"
#include "http/server.h"

namespace queen::http::detail {
class Connection;
class Worker;
}  // namespace queen::http::detail

namespace queen::http {

// Returns the name of the account to which a request is charged.
inline std::string_view account_of(const Request& request) {
  return request.principal ? request.principal->tenant : std::string_view();
}

struct Responder::Impl {
  void run_filters(Response& response) {
    for (; !filters.empty(); filters.pop_back()) filters.back()(response);
  }

  // Keeps the worker alive so that a response sent after shutdown is dropped safely.
  std::shared_ptr<detail::Worker> worker;
  // Keeps the handler alive while the request is in flight.
  std::shared_ptr<const Routes> routes;
  // Set for a request without a connection. One that is made within the process has no `worker` either.
  UniqueFunction<void(Response)> done;
  // Used by the holder of the Responder, then by the thread that takes the response.
  SmallVector<ResponseFilter, 1> filters;

  // Only the worker's thread uses the next three. `connection` is null after the response or a close.
  detail::Connection* connection = nullptr;
  // True while the handler or posted work runs. A response is then stored in `inline_response`, bypassing the
  // mailbox.
  bool dispatching = false;
  std::optional<Response> inline_response;

  std::atomic<bool> sent = false, disconnected = false;
  Mutex mutex;
  UniqueFunction<void()> disconnect_callback GUARDED_BY(mutex);
  std::shared_ptr<detail::BodyCharge> body_charge GUARDED_BY(mutex);  // null for a small body

  // Only for a relayed request.
  std::stop_token cancelled;
  std::unique_ptr<std::stop_callback<UniqueFunction<void()>>> on_cancel;
};

}  // namespace queen::http
