// What happens to a request between the HTTP server and its handler.
#include "api/route.h"
#include "api/routes/messages.h"
#include "base/async/fair_pool.h"
#include "broker/proxy_tenant.h"

namespace queen::api {
namespace {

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

// Returns the tenant as the sender spells it, or an empty name for the default tenant.
std::string_view named_tenant(const http::Request& request, const ApiSettings& settings) {
  if (request.principal && !request.principal->tenant.empty()) return request.principal->tenant;
  return settings.tenancy_header ? request.tenant_header : std::string_view();
}

// Sets the tenant of the request and the context of its Raft group, or returns the rejection.
std::optional<http::Response> resolve_tenant(Request& request) {
  const std::string_view named = named_tenant(request.http, request.settings());
  const auto id = Uuid::parse(named);
  if (!id && !named.empty())
    return json_response(400, ErrorBody{"invalid x-queen-tenant header (must be a UUID)"});
  request.tenant = id ? id->str() : std::string(kDefaultTenant);
  if (request.tenant == broker::kProxyTenant)
    return error_response({ErrorCode::reserved_tenant, "this tenant is reserved: no route acts on it"});
  request.context = context_of_tenant(request.context, request.tenant);
  return std::nullopt;
}

// A node that has just started may have rules of any age. The routes of the node do not wait for newer ones,
// because operators need them while there is no leader.
bool needs_barrier(const Request& request) {
  const Route& route = request.route;
  if (route.barrier == Route::Barrier::always) return true;
  const bool reads_rules = request.http.principal && route.touches.where != Touches::Where::nothing;
  return (route.barrier == Route::Barrier::once || reads_rules) && !request.context->limits_loaded;
}

void decide_and_run(const std::shared_ptr<Request>& request) {
  if (const auto refusal = request->load_rights())
    return request->responder.send(request->route.render_error(*refusal));
  request->route.handler(request);
}

// The wait for a leader precedes the tenant's turn, in which it would hold up the routes that need no leader.
Task<void> run_after_waits(std::shared_ptr<Request> request) {
  RequestResult<void> ready;
  if (request->reserve()) ready = co_await request->wait_for_memory();
  if (ready && needs_barrier(*request)) {
    ready = co_await request->catch_up();
    if (ready) request->context->set_limits_loaded();
  }
  if (ready && request->route.cost == Cost::scan) ready = co_await request->scan();
  if (!ready) co_return request->responder.send(error_response(ready.error()));
  decide_and_run(request);
}

void run_handler(const std::shared_ptr<Request>& request) {
  if (request->reserve() || needs_barrier(*request) || request->route.cost == Cost::scan)
    return start(run_after_waits(request));
  decide_and_run(request);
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

  void handle(http::Request received, http::Responder responder, std::uint64_t decoded_bytes) const {
    const auto request =
        std::make_shared<Request>(route, contexts.front(), std::move(received), std::move(responder));
    request->keep_alive = shared_from_this();
    // The parser reports a size that is unknown here, or too large.
    const bool decodes = decoded_bytes < request->decompressed_limit(kUnknownDecodedBytes);
    request->size.input_bytes = decodes ? decoded_bytes : request->http.body.size();
    if (auto rejection = admit(*request)) return request->responder.send(*std::move(rejection));
    if (route.groups == Route::Groups::every && contexts.size() > 1)
      return start(run_in_every_group(request, contexts));
    run_handler(request);
  }

  // Checks the input and chooses the tenant and the Raft group. Returns the rejection, if any.
  std::optional<http::Response> admit(Request& request) const {
    // Even the checks copy names. If only the memory of others is in the way, run_handler() waits.
    if (auto refusal = request.reserve(); refusal && refusal->code == ErrorCode::body_too_large)
      return error_response(*refusal);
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
                FairPool& parsers) {
  for (const SharedContext& context : contexts) context->parsers = &parsers;
  for (Route& declared : table) {
    const auto endpoint = std::make_shared<const Endpoint>(std::move(declared), contexts);
    routes.add(endpoint->route.method, endpoint->route.pattern,
               [endpoint, &parsers](http::Request request, http::Responder responder) {
                 const std::uint64_t bytes = decoded_size(request.body);
                 if (bytes < kLargeRequestBytes)
                   return endpoint->handle(std::move(request), std::move(responder), bytes);
                 // Parsing 60 MiB takes about half a second, in which this thread would serve nobody else.
                 const auto tenant = Uuid::parse(named_tenant(request, endpoint->contexts.front()->settings));
                 parsers.post(tenant ? tenant->str() : std::string(), bytes,
                              [endpoint, &parsers, bytes, request = std::move(request),
                               responder = std::move(responder)]() mutable {
                                if (responder.client_gone() && parsers.has_waiting())
                                  return shed_request(responder);
                                endpoint->handle(std::move(request), std::move(responder), bytes);
                              });
               });
  }
}

}  // namespace queen::api
