// What a handler works with: the request, its tenant, and ways to wait for the broker under a deadline.
#pragma once

#include <stop_token>

#include "api/context.h"
#include "api/errors.h"
#include "base/async/task.h"
#include "request/names.h"
#include "request/request_policy.h"

namespace queen::api {

struct Route;

// Requests of at least this size are parsed on threads of their own.
inline constexpr std::uint64_t kLargeRequestBytes = 256 << 10;
// A second wording of Request::timeout_text.
inline constexpr std::string_view kWriteTimeout = "the deadline passed; a write may still take effect";

// The sizes from which Request::reserve() estimates the memory of a request.
struct RequestSize {
  std::uint64_t input_bytes = 0;   // the body, and what it decompresses to
  std::uint64_t elements = 0;      // of its lists, such as messages and acks
  std::uint64_t result_bytes = 0;  // beyond what repeats the input
};

// Lives until its handler has returned, so views of the body stay valid. If a deadline passes first, the
// client gets `timeout` at once, the handler runs on, and its result is dropped.
class Request : public std::enable_shared_from_this<Request> {
 public:
  Request(const Route& declared, SharedContext group, http::Request&& received, http::Responder client);
  ~Request() { responder.recycle(http); }

  std::shared_ptr<const void> keep_alive;  // owns the route
  const Route& route;
  SharedContext context;  // of the Raft group that it runs in
  http::Request http;
  http::Responder responder;
  std::string tenant;
  RequestSize size;  // that of the body is reserved before the handler runs

  broker::Broker& broker() const { return context->broker; }
  const ApiSettings& settings() const { return context->settings; }
  std::size_t group_of(std::string_view name) const { return context->group.all->tenants().group_of(name); }
  // Changes `context`, before any wait. Returns false if another node should serve the group; see
  // relay_copy().
  bool move_to(std::size_t group);
  Uuid new_id() const { return make_uuid_v7(context->clock.wall_us(), context->random); }
  // Return the decoded part `:name` or `*name` of the path. param() requires that the pattern has it.
  const std::string& param(std::string_view name) const;
  std::optional<std::string> find_param(std::string_view name) const;
  // Checks the parts `queue`, `partition` and `group` of the path. Errors: bad_request, name_too_long.
  std::optional<RequestError> check_path_names() const;
  // Returns the authenticated sender as at most 255 bytes of UTF-8. Empty without authentication.
  std::string producer() const;
  // Adds the header `Queen-Ignored` to the response, unless `ignored` is empty.
  void report(const IgnoredInput& ignored);
  // Returns `memory_pressure` for a large request that adds messages. The broker would reject it too, but
  // only after it has been copied several times.
  std::optional<RequestError> check_memory() const;
  // Charges the request for `size`, with every copy that is made on the way to the log and the store. Call it
  // after raising `size`, before allocating and before any effect. Errors: overloaded, body_too_large.
  [[nodiscard]] RequestResult<void> reserve();
  // Like reserve(), but waits for its turn if others hold the memory, and then continues like next_step().
  Task<RequestResult<void>> wait_for_memory();

  // Finds the caller's rights, and decides what the route's declaration alone decides. The dispatcher calls
  // it before the handler. Errors: scope_denied.
  std::optional<RequestError> load_rights();
  // For a listing, or for a part that is left out instead of refused.
  const auth::Rights& rights() const {
    decided_ = true;
    return rights_;
  }
  // Decide on what the request touches, and audit a refusal. Call them before any effect, and before any
  // error that tells whether a name exists. `declare(auth::Decision&)` runs only for a caller with grants;
  // resources.h has the pairs of ids and commands. Errors: scope_denied.
  [[nodiscard]] std::optional<RequestError> authorize(const auto& declare) const {
    if (!rights_.restricted()) return std::nullopt;
    auth::Decision decision(rights_);
    declare(decision);
    return conclude(decision);
  }
  [[nodiscard]] std::optional<RequestError> authorize(auth::Action action,
                                                      const auth::Resource& resource) const;
  // Like authorize(), for ids that another node may just have issued, on a route that is not consistent():
  // it catches up before it refuses, or passes over an unknown id. To save its frame, call it only if
  // restricted().
  Task<std::optional<RequestError>> authorize_ids(std::function<void(auth::Decision&)> declare);
  bool restricted() const { return rights_.restricted(); }
  // Returns the error that replaces a successful response: the handler has not asked for a decision, or the
  // credential expired or was revoked during a long poll that has consumed nothing.
  std::optional<RequestError> check_response(const http::Response& response) const;

  // Null unless the request came through the proxy.
  const request::RequestPolicy* policy() const {
    return dynamic_cast<const request::RequestPolicy*>(http.principal.get());
  }
  // Return the policy's rejection, if any. The second summarizes `parts`, and only if there is a policy.
  std::optional<http::Response> check_policy(const request::RequestSummary& summary) const;
  template <class... Parts>
  std::optional<http::Response> check_content(const Parts&... parts) const {
    if (policy() == nullptr) return std::nullopt;
    request::RequestSummary summary;
    (summary.add(parts), ...);
    return check_policy(summary);
  }
  // Returns the lower of `node_max` and the policy's limit on a decompressed body.
  std::uint64_t decompressed_limit(std::uint64_t node_max) const;

  // The deadline on the monotonic clock. Unless it is set, it is DEFAULT_TIMEOUT after its first use.
  std::int64_t deadline_us();
  void set_timeout_ms(std::int64_t timeout_ms) { deadline_us_ = context->deadline_us(timeout_ms); }
  // When the client gets `timeout`, which in a cluster is a little after the deadline.
  std::int64_t timeout_at_us();
  // The text of the error `timeout`; static storage.
  std::string_view timeout_text = "the deadline passed; the call may still take effect";
  // Responds with `timeout` at `mono_us`, unless the result is destroyed before.
  [[nodiscard]] request::Deadlines::Timer expire_at(std::int64_t mono_us);
  // Marks a long poll and frees the body. The token is stopped when the client leaves or has got `timeout`,
  // when its rights change, and when its credential expires. Call it at most once, before any wait.
  std::stop_token long_poll();

  // Awaits `operation` under the deadline, and continues on the connection's thread, so that the apply thread
  // renders no response.
  template <class T>
  Task<T> wait(Task<T> operation) {
    const request::Deadlines::Timer timer = expire_at(deadline_us());
    T result = co_await operation;
    co_await resume_on(responder);
    co_return result;
  }
  // Returns a command of this tenant, with a new id and the deadline.
  machine::Command command(decltype(machine::Command::body) body);
  // Submits a command and waits like wait(). On success the change is durable. A rejection by the planner is
  // an error. After the client has got `timeout`, nothing more is submitted.
  Task<RequestResult<machine::Outcome>> submit(machine::Command complete);
  template <class Command>
  Task<RequestResult<typename Command::Outcome>> submit(Command body) {
    auto outcome = co_await submit(command(std::move(body)));
    if (!outcome) co_return std::move(outcome).error();
    if (auto* typed = std::get_if<typename Command::Outcome>(&outcome->body)) co_return std::move(*typed);
    co_return RequestError{ErrorCode::internal, "the broker returned an unexpected outcome type"};
  }

  // Continues on a reader thread once this node has applied every write that was acknowledged before this
  // call. A single node continues at once. Errors: those of submit(), after QUEEN_STMT_TIMEOUT_MS at most.
  Task<RequestResult<void>> catch_up();
  // Continues on an admin thread, in the tenant's turn, which lasts until the handler next waits. There it
  // may block and visit every partition. It may not continue if the client has left. Errors: overloaded.
  Task<RequestResult<void>> scan();
  // Continues on a thread for large requests, in the tenant's turn, which lasts until the handler next waits.
  // Errors: overloaded, if the client has left and other steps wait.
  Task<RequestResult<void>> next_step();
  // Like scan(), in a turn of `queue` that lasts until the handler calls the result, as it must.
  Task<RequestResult<ScanQueue::EndTurn>> take_turn(ScanQueue& queue);
  // Makes this node's key usable and continues on a reader thread. Requires a key. A command that got
  // `encryption_required` may then be prepared and submitted once more: the key was not active, or encryption
  // was enabled after the command was prepared.
  Task<RequestResult<void>> activate_key();

 private:
  std::optional<RequestError> conclude(const auth::Decision& decision) const;
  std::optional<RequestError> check_decided() const;
  RequestResult<bool> rights_unchanged() const;
  void watch_rights();

  auth::Rights rights_;
  mutable std::atomic<bool> decided_ = false;
  Mutex recheck_mutex_;
  request::Deadlines::Timer recheck_ GUARDED_BY(recheck_mutex_);
  std::int64_t deadline_us_ = 0;
  std::stop_source abandoned_{std::nostopstate};
};

using InputResult = std::expected<void, wire::ReadError>;

// Read input for a handler that shapes its own errors or chooses the order of its checks.
[[nodiscard]] InputResult read_query(const Request& request, const wire::Shape& shape, void* out);
template <class T>
[[nodiscard]] InputResult read_query(const Request& request, T& out) {
  return read_query(request, wire::kShape<T, wire::Use::read>, &out);
}
[[nodiscard]] InputResult read_body(std::string_view body, const wire::Shape& shape, void* out);
template <class T>
[[nodiscard]] InputResult read_body(std::string_view body, T& out) {
  return read_body(body, wire::kShape<T, wire::Use::read>, &out);
}

// Refuses the fields of a body on a route that reads none, because they may be meant to narrow the change.
std::optional<RequestError> check_unread_body(const Request& request);

}  // namespace queen::api
