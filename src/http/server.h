// HTTP/1.1 server built on Boost.Beast. Handlers may respond asynchronously from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/log.h"
#include "base/result.h"
#include "base/unique_function.h"

namespace queen::http {

enum class Method : std::uint8_t { get, head, post, put, del, other };  // `other` must be last

struct Request {
  Method method = Method::get;
  std::string path;                 // as sent, without the query, not decoded
  std::vector<std::string> params;  // decoded `:name` and `*name` parts of the route, in order
  std::string query;                // as sent, without `?`
  std::string body;                 // has 64 bytes of spare capacity for the JSON parser
  std::string tenant_header;        // x-queen-tenant, empty when absent
  // Names of headers that request unsupported features.
  std::vector<std::string> ignored_headers;
  std::optional<std::string> query_value(std::string_view name) const;  // returns the first match, decoded
};

// Runs a callback on destruction, unless the response that holds it was fully written to the socket.
struct Undelivered {
  explicit Undelivered(UniqueFunction<void()> function) : run(std::move(function)) {}
  Undelivered(const Undelivered&) = delete;
  Undelivered& operator=(const Undelivered&) = delete;
  ~Undelivered() {
    if (run) run();
  }
  UniqueFunction<void()> run;
};

struct Response {
  int status = 200;
  std::string content_type = "application/json";
  std::string body;                                          // must be empty for 204
  std::vector<std::pair<std::string, std::string>> headers;  // extra headers, such as Retry-After
  std::shared_ptr<Undelivered> undelivered;  // optional; releases leases if the response is not sent
};

// Sends the response to one request. Call send() exactly once, from any thread. If the responder is destroyed
// without it, the client gets 500 `internal`.
class Responder {
 public:
  struct Impl;
  explicit Responder(std::shared_ptr<Impl> impl);
  Responder(Responder&&) noexcept;
  Responder& operator=(Responder&&) noexcept;
  ~Responder();
  void send(Response response);
  // Runs `callback` on a server thread if the client disconnects before send(). Call at most once. This marks
  // a long poll, which must not keep the request body: it no longer counts against the budget.
  void on_disconnect(UniqueFunction<void()> callback);
  bool client_gone() const;
  // Raises the request's share of the body budget to `bytes`, for a body that expands when it is decoded.
  // Returns false if the budget is exhausted. Call before send().
  bool reserve_body(std::uint64_t bytes);

 private:
  std::shared_ptr<Impl> impl_;
};

// Runs on a server thread; must not block.
using Handler = std::function<void(Request, Responder)>;

// A pattern consists of literal segments, `:name` (one segment) and a final `*name` (the rest of the path,
// including slashes). Parameters are percent-decoded; literals are compared undecoded. At the first segment
// where patterns differ, a literal wins over `:name`, and `:name` over `*name`. Empty segments count (`/a//b`
// has three) and match parameters, so handlers must validate names.
class Routes {
 public:
  Routes();
  ~Routes();
  Routes(Routes&&) noexcept;
  void add(Method method, std::string_view pattern, Handler handler);
  // Sets the handler for requests that match no pattern.
  void fallback(Handler handler);
  // Returns the best match, or else the fallback, or else null, and stores the decoded parameters in
  // `params`. The table owns the handler. Thread-safe.
  const Handler* find(Method method, std::string_view path, std::vector<std::string>& params) const;

 private:
  struct Node;
  std::unique_ptr<Node> root_;
  Handler fallback_;
};

struct ServerSettings {
  std::string bind_address = "0.0.0.0";  // IPv4, IPv6 or host name; no port
  std::uint16_t port = 6632;             // 0: the system picks (see Server::port)
  int threads = 2;
  std::uint64_t body_bytes_max = 64ULL << 20;   // larger bodies get a plain-text 413
  std::uint32_t header_bytes_max = 64U << 10;   // larger headers get 431
  std::int64_t header_timeout_us = 30'000'000;  // from the first byte of a request to the end of its head
  // A body that falls `body_progress_timeout_us` behind this rate gets 408.
  std::int64_t body_bytes_per_s_min = 4 << 10;
  std::int64_t body_progress_timeout_us = 30'000'000;
  // Memory for the bodies of all in-flight requests. A body that waits too long for it gets 429.
  std::uint64_t body_budget_bytes = 256ULL << 20;
  std::int64_t body_budget_wait_us = 15'000'000;
  std::int64_t write_timeout_us = 30'000'000;  // maximum time without write progress
  std::size_t connections_max = SIZE_MAX;      // accepting pauses here, leaving descriptors for files
  std::int64_t idle_timeout_us = 600'000'000;  // keep-alive connection without a request
};

class Server {
 public:
  virtual ~Server() = default;
  // Binds and starts serving `routes`. If they are null, all requests get 503 until set_routes(). Fails with
  // Errc::unavailable, naming the address, port and cause.
  static Result<std::unique_ptr<Server>> listen(ServerSettings settings, Clock& clock, Logger log,
                                                std::shared_ptr<const Routes> routes = nullptr);
  // Replaces the route table. In-flight requests keep the old one.
  virtual void set_routes(std::shared_ptr<const Routes> routes) = 0;
  virtual std::uint16_t port() const = 0;
  virtual std::size_t connections() const = 0;
  // Returns the number of connections closed because the client stopped reading.
  virtual std::uint64_t write_timeouts() const = 0;
  // Stops accepting, sends outstanding responses with `Connection: close` and closes the connections. Calls
  // `drained` once, when none remain or after `grace_us`. It runs on a server thread and must not call
  // stop().
  virtual void drain(std::int64_t grace_us, UniqueFunction<void()> drained) = 0;
  // Closes all connections and joins the threads. Waiting handlers see a disconnect, and their responses are
  // dropped. Called by the destructor. Must not be called from a server thread.
  virtual void stop() = 0;
};

}  // namespace queen::http
