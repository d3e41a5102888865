// HTTP/1.1 server built on Boost.Beast. Handlers may respond asynchronously from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/log.h"
#include "base/response_budget.h"
#include "base/result.h"
#include "base/unique_function.h"

namespace queen::config {
class Reader;
}

namespace queen::http {

enum class Method : std::uint8_t { get, head, post, put, del, other };  // `other` must be last

// A long value of Authorization. The requests that repeat it share it, so it is copied and examined once.
struct LongCredential {
  std::string value;
  std::uint32_t crc32c = 0;  // of the value
};

// The header fields of a request. The server joins repeated Cookie and X-Forwarded-For fields into one, and
// responds with 400 to a repeated Authorization or Host field.
class Headers {
 public:
  void add(std::string_view name, std::string_view value);
  // Adds the field Authorization.
  void add(std::shared_ptr<const LongCredential> credential) { credential_ = std::move(credential); }
  // Returns null unless one was added.
  const LongCredential* long_credential() const { return credential_.get(); }
  // Returns the value of the first field with this name, which must be in lower case.
  std::optional<std::string_view> find(std::string_view name) const;
  // Like find(), but returns an empty value for a missing field.
  std::string_view get(std::string_view name) const { return find(name).value_or(std::string_view()); }
  void for_each(const std::function<void(std::string_view name, std::string_view value)>& visit) const;
  // Keeps the memory, whose size capacity() returns in bytes.
  void clear();
  std::size_t capacity() const { return fields_.capacity(); }

 private:
  std::string fields_;  // one allocation for all names and values
  std::shared_ptr<const LongCredential> credential_;
};

// The authenticated sender of a request. A guard may attach a derived type for its own handlers.
struct Principal {
  virtual ~Principal() = default;
  std::string subject;     // recorded as the producer of pushed messages; may be empty
  std::string tenant;      // if not empty, the request acts on this tenant whatever its headers say
  bool push_only = false;  // may add messages but not remove them, so a batch of timers must not cancel
  bool admin = false;      // of its tenant, so it may use the broker's own KV namespaces
  bool internal = false;   // the request is a node's own, and no guard has seen it

  // Returns the sender of such a request.
  static std::shared_ptr<const Principal> of_node(std::string tenant);
};

struct Request {
  Method method = Method::get;
  std::string path;                 // as sent, without the query, not decoded
  std::vector<std::string> params;  // decoded `:name` and `*name` parts of the route, in order
  std::string query;                // as sent, without `?`
  std::string body;                 // has 64 bytes of spare capacity for the JSON parser
  std::string tenant_header;        // x-queen-tenant, empty when absent
  // Names of headers that request unsupported features.
  std::vector<std::string> ignored_headers;
  Headers headers;
  std::string_view route;                      // the pattern that matched; empty for the fallback
  std::string peer_address;                    // the client's IP address
  bool over_tls = false;                       // the connection is encrypted
  std::shared_ptr<const Principal> principal;  // set by the guard; null without authentication
  // Set only if another node has received the request: keeps what serves it here.
  std::shared_ptr<void> relayed;
  std::optional<std::string> query_value(std::string_view name) const;  // returns the first match, decoded
  std::vector<std::pair<std::string, std::string>> query_parameters() const;  // in order, decoded
};

// Removes the first parameter from `query`. Returns its name and value, not decoded, or nullopt at the end.
std::optional<std::pair<std::string_view, std::string_view>> take_parameter(std::string_view& query);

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
  std::string_view content_type = "application/json";          // static storage
  std::string body{};                                          // must be empty for 204
  std::vector<std::pair<std::string, std::string>> headers{};  // extra headers, such as Retry-After
  std::shared_ptr<Undelivered> undelivered{};  // optional; releases leases if the response is not sent
  std::size_t items = 0;  // how many items the request stored or the body carries; for filters, never sent
  // For `body`. The connection charges a large one itself, unless this or `undelivered` holds a charge.
  ResponseBudget::Charge charge{};
  bool replaces_result = false;  // it is the error for a result that was not admitted; never sent
};

// Sees a response, and may change it, before it is sent. Runs once, on any thread, and must not block.
using ResponseFilter = UniqueFunction<void(Response&)>;

// Sends the response to one request. If it is destroyed without that, the client gets 500 `internal`.
class Responder {
 public:
  struct Impl;
  explicit Responder(std::shared_ptr<Impl> impl);
  // Returns a responder for a request made within the process. send() calls `done`; the client never leaves.
  static Responder to_callback(UniqueFunction<void(Response)> done);
  Responder(Responder&&) noexcept;
  Responder& operator=(Responder&&) noexcept;
  ~Responder();
  // Thread-safe. Only the first response is sent.
  void send(Response response);
  bool sent() const;
  // Runs `work` on the connection's thread, or at once if there is none. A response that `work` sends needs
  // no further wake-up. Thread-safe.
  void post(UniqueFunction<void()> work);
  // Filters run in the reverse order of their addition, even if the client has gone. Call before send().
  void add_filter(ResponseFilter filter);
  void drop_filters();
  // Runs `callback` on a server thread if the client disconnects before send(), or if its connection has to
  // make room; in that case the response is still sent. Call at most once. This marks a long poll, which must
  // not keep the request body: it no longer counts against the budget.
  void on_disconnect(UniqueFunction<void()> callback);
  bool client_gone() const;
  // Raises the memory that is charged to `request`, before it is allocated: `bytes` of input and results, and
  // `copy_bytes` for what processing makes of them. The limit of one request applies to the sum. Call before
  // send(). Errors: busy (others hold the budget); invalid (above that limit).
  Status reserve(const Request& request, std::uint64_t bytes, std::uint64_t copy_bytes);
  // Call it after `busy`. Returns whether the request should go on waiting. If so it has a turn that others
  // do not pass, so repeat reserve() soon.
  bool keep_waiting(std::int64_t waited_us);

  // These save allocations on the connection's thread, and are harmless on others. take_buffer() returns an
  // empty string for the body of the response. recycle() may take the memory of a request that is not used
  // again.
  std::string take_buffer();
  void recycle(Request& finished);

 private:
  std::shared_ptr<Impl> impl_;
};

// Runs on a server thread; must not block.
using Handler = std::function<void(Request, Responder)>;

// A guard's decision on a request. The default admits it.
struct Verdict {
  // The response to send instead of running the handler. The body is discarded, never buffered.
  std::optional<Response> rejection{};
  // Defers the decision. The server calls this with a callback, which must be called once, on any thread,
  // within a bounded time. The server reads nothing until then, and asks the guard again.
  UniqueFunction<void(UniqueFunction<void()> retry)> wait{};
  // Lowers the limit on the body of this request. A larger body gets 413.
  std::optional<std::uint64_t> body_bytes_max{};
  // Applies to any response to this request, including `rejection`. It is destroyed without running if the
  // verdict is `wait`, or if the client disconnects before the end of the body.
  ResponseFilter filter{};
};

// Decides on a request whose head has arrived, before its body is read and before `100 Continue` is sent. It
// may set `head.principal`. It must not wait again if `retried` is true. Runs on a server thread; must not
// block.
using Guard = std::function<Verdict(Request& head, bool retried)>;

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
  // Sets the guard that sees every request, including those that match no pattern.
  void set_guard(Guard guard) { guard_ = std::move(guard); }
  const Guard& guard() const { return guard_; }
  // Returns the best match, or else the fallback, or else null, and sets `request.params` and
  // `request.route`. The table owns the handler and the pattern. Thread-safe.
  const Handler* match(Request& request) const;

 private:
  struct Node;
  std::unique_ptr<Node> root_;
  Handler fallback_;
  Guard guard_;
};

// PEM files. They are read again when they change, and new connections then use the new certificate.
struct TlsFiles {
  std::string certificate_chain, private_key;
};

struct ServerSettings {
  std::optional<TlsFiles> tls;             // if set, the port serves HTTPS only
  std::string bind_address = "127.0.0.1";  // IPv4, IPv6 or host name; no port
  std::uint16_t port = 6632;               // 0: the system picks (see Server::port)
  int threads = 2;
  std::uint64_t body_bytes_max = 64ULL << 20;   // larger bodies get a plain-text 413
  std::uint32_t header_bytes_max = 64U << 10;   // larger headers get 431
  std::int64_t header_timeout_us = 30'000'000;  // for the head of a request, and for the TLS handshake
  // A body that falls `body_progress_timeout_us` behind this rate gets 408.
  std::int64_t body_bytes_per_s_min = 4 << 10;
  std::int64_t body_progress_timeout_us = 30'000'000;
  // Memory for the bodies of all in-flight requests. A body that waits too long for it gets 429.
  std::uint64_t body_budget_bytes = 256ULL << 20;
  std::int64_t body_budget_wait_us = 15'000'000;
  // The hard limits of the memory of one request, of the default tenant and of any other. They must exceed
  // the largest body that the tenant may send.
  std::uint64_t request_bytes_max = UINT64_MAX, tenant_request_bytes_max = UINT64_MAX;
  std::int64_t write_timeout_us = 30'000'000;  // maximum time without write progress
  std::size_t connections_max = SIZE_MAX;      // leaves descriptors for files; see detail/connection_limit.h
  std::int64_t idle_timeout_us = 600'000'000;  // keep-alive connection without a request
  // Whether clients log in. If not, a connection that has sent a request is never closed for another one.
  bool has_logins = false;
};

// The counts are since the start.
struct ConnectionStats {
  std::size_t open = 0, limit = 0;
  std::uint64_t dropped = 0;  // without a login, to make room
  std::uint64_t evicted = 0;  // of the tenant with the most, for a login
  std::uint64_t refused = 0;  // at the login, because the tenant has its share
};

// `memory_bytes` is the memory limit of the process.
ServerSettings read_settings(config::Reader& in, unsigned cores, std::uint64_t memory_bytes);

struct FrameProtocol;

class Server {
 public:
  virtual ~Server() = default;
  // Binds and starts serving `routes`. If they are null, all requests get 503 until set_routes(). Fails with
  // Errc::unavailable, naming the address, port and cause, or with Errc::invalid, naming a TLS file.
  static Result<std::unique_ptr<Server>> listen(ServerSettings settings, Clock& clock, Logger log,
                                                std::shared_ptr<const Routes> routes = nullptr);
  // Like listen(), for another server that shares the body budget of this one. The second speaks `protocol`.
  virtual Result<std::unique_ptr<Server>> listen_beside(ServerSettings settings, Logger log,
                                                        std::shared_ptr<const Routes> routes) const = 0;
  virtual Result<std::unique_ptr<Server>> listen_for_frames(ServerSettings settings, Logger log,
                                                            const FrameProtocol& protocol) const = 0;
  // Replaces the route table. A request whose head has arrived keeps the old one, and its guard.
  virtual void set_routes(std::shared_ptr<const Routes> routes) = 0;
  // Serves a request that another node has received, with the guard, the limits and the budget of this
  // server. It starts on the calling thread, and `done` runs on a server thread. `cancelled` runs the
  // callback of Responder::on_disconnect(), and the response is still sent. Thread-safe.
  virtual void serve_relayed(Request request, std::stop_token cancelled,
                             UniqueFunction<void(Response)> done) = 0;
  virtual std::uint16_t port() const = 0;
  virtual ConnectionStats connections() const = 0;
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
