// What happens to a request between the HTTP server and its handler.
#include <map>

#include "api/route.h"
#include "api/routes/messages.h"
#include "base/async/pool.h"
#include "base/mutex.h"
#include "broker/proxy_tenant.h"

namespace queen::api {
namespace {

// Runs the handlers of large requests on their own threads. Parsing 60 MiB takes about half a second, during
// which a server thread would serve none of its other connections.
// Smaller requests overtake larger ones, but only for a time proportional to the difference in size. The
// queue is bounded by the connection limit and the body budget. Thread-safe; must be owned by a shared_ptr.
class LargeRequests : public std::enable_shared_from_this<LargeRequests> {
 public:
  LargeRequests(Pool& pool, Clock& clock) : pool_(pool), clock_(clock) {}

  void post(std::uint64_t bytes, UniqueFunction<void()> handler) {
    {
      const MutexLock lock(mutex_);
      waiting_.emplace(clock_.mono_us() + static_cast<std::int64_t>(bytes / kBytesPerUs), std::move(handler));
    }
    pool_.post([self = shared_from_this()] { self->take_next()(); });
  }

  bool has_waiting() {
    const MutexLock lock(mutex_);
    return !waiting_.empty();
  }

 private:
  static constexpr std::uint64_t kBytesPerUs = 4;  // 64 MiB can be overtaken for 17 s

  UniqueFunction<void()> take_next() {
    const MutexLock lock(mutex_);
    return std::move(waiting_.extract(waiting_.begin()).mapped());
  }

  Pool& pool_;
  Clock& clock_;
  Mutex mutex_;
  std::multimap<std::int64_t, UniqueFunction<void()>> waiting_ GUARDED_BY(mutex_);
};

// Counts a response against the budget until the client has it, or replaces it with an error.
void charge_response(ResponseBudget& budget, Access access, http::Response& response) {
  if (response.undelivered) return;  // pops and fetches charge for themselves
  const bool read_only = access == Access::read_only;
  const std::size_t bytes = response.body.size();
  if (bytes < ResponseBudget::kChargedBytesMin) return;
  if (read_only ? !budget.admits(bytes) : !budget.admits_write_result(bytes)) {
    response =
        error_response(read_only ? response_budget_error()
                                 : RequestError{ErrorCode::outcome_unknown, ResponseBudget::kExhausted});
    return;
  }
  response.undelivered = std::make_shared<http::Undelivered>([charge = budget.charge(bytes)] {});
}

// Sets the tenant of the request and the context of its Raft group, or returns the rejection.
std::optional<http::Response> resolve_tenant(Request& request) {
  std::string_view named;
  if (request.settings().tenancy_header) named = request.http.tenant_header;
  if (const auto& sender = request.http.principal; sender && !sender->tenant.empty()) named = sender->tenant;
  const auto id = Uuid::parse(named);
  if (!id && !named.empty())
    return json_response(400, ErrorBody{"invalid x-queen-tenant header (must be a UUID)"});
  request.tenant = id ? id->str() : std::string(kDefaultTenant);
  if (request.tenant == broker::kProxyTenant)
    return error_response({ErrorCode::reserved_tenant, "this tenant is reserved: no route acts on it"});
  request.context = context_of_tenant(request.context, request.tenant);
  return std::nullopt;
}

bool needs_barrier(const Request& request) {
  return request.route.barrier == Route::Barrier::always ||
         (request.route.barrier == Route::Barrier::once && !request.context->limits_loaded);
}

// The wait for a leader precedes the tenant's turn, in which it would hold up the routes that need no leader.
Task<void> run_after_waits(std::shared_ptr<Request> request) {
  RequestResult<void> ready;
  if (needs_barrier(*request)) {
    ready = co_await request->catch_up();
    if (ready) request->context->set_limits_loaded();
  }
  if (ready && request->route.cost == Cost::scan) ready = co_await request->scan();
  if (!ready) co_return request->responder.send(error_response(ready.error()));
  request->route.handler(request);
}

void run_handler(const std::shared_ptr<Request>& request) {
  if (needs_barrier(*request) || request->route.cost == Cost::scan) return start(run_after_waits(request));
  request->route.handler(request);
}

// The copy has no client that could leave, so the groups stay alike.
Task<http::Response> run_copy(const Request& request, SharedContext group) {
  co_return co_await completion<http::Response>([&](auto done) {
    const auto copy = std::make_shared<Request>(request.route, group, request.http,
                                                http::Responder::to_callback(std::move(done)));
    copy->tenant = request.tenant;
    copy->keep_alive = request.keep_alive;
    run_handler(copy);
  });
}

Task<void> run_in_every_group(std::shared_ptr<Request> request, std::vector<SharedContext> groups) {
  std::vector<Task<http::Response>> copies;
  copies.reserve(groups.size());
  for (const SharedContext& group : groups) copies.push_back(run_copy(*request, group));
  std::vector<http::Response> responses = co_await when_all(std::move(copies));
  const auto failed = std::ranges::find_if(responses, [](const auto& one) { return one.status != 200; });
  request->responder.send(std::move(failed != responses.end() ? *failed : responses.front()));
}

// Shared by the route table and by the requests in flight.
struct Endpoint : std::enable_shared_from_this<Endpoint> {
  Endpoint(Route declared, std::vector<SharedContext> groups)
      : route(std::move(declared)), contexts(std::move(groups)) {}

  void handle(http::Request received, http::Responder responder) const {
    const auto request =
        std::make_shared<Request>(route, contexts.front(), std::move(received), std::move(responder));
    request->keep_alive = shared_from_this();
    if (auto rejection = admit(*request)) return request->responder.send(*std::move(rejection));
    if (route.groups == Route::Groups::every && contexts.size() > 1)
      return start(run_in_every_group(request, contexts));
    run_handler(request);
  }

  // Checks the input and chooses the tenant and the Raft group. Returns the rejection, if any.
  std::optional<http::Response> admit(Request& request) const {
    if (auto error = known.check_limits(request)) return error_response(*error);
    IgnoredInput ignored = known.unknown_in(request);
    if (ignored.error()) return error_response(*ignored.error());
    if (!request.settings().tenancy_header && !request.http.tenant_header.empty())
      ignored.add("header", "x-queen-tenant");
    // Responses to pushes are bounded otherwise: pushes are rejected under memory pressure.
    if (route.permission.access != Access::write_only)
      request.responder.add_filter([budget = request.settings().responses,
                                    access = route.permission.access](http::Response& response) {
        charge_response(*budget, access, response);
      });
    request.report(ignored);
    if (auto rejection = resolve_tenant(request)) return rejection;
    if (route.groups != Route::Groups::named) return std::nullopt;
    RaftGroupQuery query;
    if (const auto error = read_query(request, query)) return query_error_response(error->error);
    if (query.group < 0 || query.group >= std::ssize(contexts))
      return query_error_response(fmt::format("group must be from 0 to {}", contexts.size() - 1));
    request.context = contexts[static_cast<std::size_t>(query.group)];
    return std::nullopt;
  }

  const Route route;
  const std::vector<SharedContext> contexts;  // by Raft group
  const KnownInput known{route};
};

}  // namespace

void add_routes(http::Routes& routes, std::vector<Route> table, const std::vector<SharedContext>& contexts,
                Pool& parsers) {
  const auto large = std::make_shared<LargeRequests>(parsers, contexts.front()->clock);
  for (Route& declared : table) {
    const auto endpoint = std::make_shared<const Endpoint>(std::move(declared), contexts);
    routes.add(endpoint->route.method, endpoint->route.pattern,
               [endpoint, large](http::Request request, http::Responder responder) {
                 const std::uint64_t bytes = decoded_size(request.body);
                 if (bytes < kLargeRequestBytes)
                   return endpoint->handle(std::move(request), std::move(responder));
                 large->post(bytes, [endpoint, &queue = *large, request = std::move(request),
                                     responder = std::move(responder)]() mutable {
                   if (responder.client_gone() && queue.has_waiting()) return shed_request(responder);
                   endpoint->handle(std::move(request), std::move(responder));
                 });
               });
  }
}

}  // namespace queen::api
