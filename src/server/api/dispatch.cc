// What happens to a request between the HTTP server and its handler.
#include "api/messages.h"
#include "api/relayed.h"
#include "api/route.h"
#include "base/async/fair_pool.h"
#include "base/async/frame_allocator.h"
#include "broker/proxy_tenant.h"

namespace queen::api {
namespace {

// Counts a response against the budget until the client has it, or replaces it with an error.
void charge_response(ResponseBudget& budget, Access access, http::Response& response) {
  if (response.undelivered) return;  // pops and fetches charge for themselves
  response.charge.reset();           // of the writer; the response must not count against itself

  const bool read_only = access == Access::read_only;
  const std::size_t bytes = response.body.size();
  if (bytes < ResponseBudget::kChargedBytesMin) return;
  if (read_only ? !budget.admits(bytes) : !budget.admits_write_result(bytes)) {
    response = error_response(read_only ? response_budget_error() : dropped_result_error());
    return;
  }
  response.undelivered = std::make_shared<http::Undelivered>([charge = budget.charge(bytes)] {});
}

// Returns the tenant as the sender spells it, or an empty name for the default tenant.
std::string_view named_tenant(const http::Request& request, const ApiSettings& settings) {
  if (request.principal && !request.principal->tenant.empty()) return request.principal->tenant;
  return settings.tenancy_header ? request.tenant_header : std::string_view();
}

// Whether the sender names a tenant, but would act on the default one, which all such senders share.
bool names_unserved_tenant(const Request& request) {
  const http::Request& sent = request.http;
  if (sent.tenant_header.empty() || sent.tenant_header == kDefaultTenant) return false;
  return request.policy() == nullptr && named_tenant(sent, request.settings()).empty();
}

// Sets the tenant of the request, or returns the rejection.
std::optional<http::Response> resolve_tenant(Request& request) {
  if (names_unserved_tenant(request))
    return error_response(bad_request(
        "this node does not read x-queen-tenant; remove the header, or set QUEEN_TENANCY_HEADER"));

  const std::string_view named = named_tenant(request.http, request.settings());
  const auto id = Uuid::parse(named);
  if (!id && !named.empty())
    return json_response(400, ErrorBody{"invalid x-queen-tenant header (must be a UUID)"});
  request.tenant = id ? id->str() : std::string(kDefaultTenant);
  if (request.tenant == broker::kProxyTenant)
    return error_response({ErrorCode::reserved_tenant, "this tenant is reserved: no route acts on it"});
  return std::nullopt;
}

// Names the format of a body that is not JSON at all, before a handler words that error in its own way.
std::optional<RequestError> check_format(const Request& request) {
  const std::string& body = request.http.body;
  const bool is_expected =
      body.starts_with('{') || body.starts_with('[') || is_binary_push(body) || is_binary_transaction(body);
  return request.route.input.body == nullptr || is_expected ? std::nullopt : request::check_is_text(body);
}

struct Destination {
  std::optional<http::Response> rejection{};
  std::size_t group = 0;
  SharedContext context{};  // null if the request must be relayed
  NodeId node{};            // if not 0, only that one may serve it
};

// Finds the destination of a request that names its Raft group. Such routes describe a replica, so this
// node's replica serves them even if it is not ready.
Destination named_destination(const Request& request, const Contexts& contexts) {
  RaftGroupQuery query;
  if (const auto read = read_query(request, query); !read) return {query_error_response(read.error().error)};
  const auto group = static_cast<std::size_t>(query.group);
  if (group >= contexts.tenants().count())
    return {query_error_response(fmt::format("group must be from 0 to {}", contexts.tenants().count() - 1))};
  const NodeId self = request.settings().node_id;
  if (query.node && *query.node != self.value) {
    if (request.settings().relay != nullptr) return {.group = group, .node = {*query.node}};
    return {query_error_response(
        fmt::format("node must be {}, this node's id, unless QUEEN_RAFT_REPLICAS is set", self.value))};
  }
  SharedContext context = contexts.find(group);
  if (context || !query.node) return {.group = group, .context = std::move(context)};
  return {error_response(
      {ErrorCode::no_leader, fmt::format("node {} does not serve Raft group {}", self.value, group)})};
}

// Sets the tenant of a request that has the context of group 0. `relayed` is where another node has sent it.
Destination destination_of(Request& request, const Contexts& contexts, SharedContext relayed) {
  if (auto rejection = resolve_tenant(request)) return {std::move(rejection)};
  const Route::Groups groups = request.route.groups;
  const std::size_t home = request.group_of(request.tenant);
  if (relayed && groups == Route::Groups::of_tenant && relayed->group.number != home)
    return {error_response(
        {ErrorCode::unavailable,
         "two nodes take this request to be of different tenants; give them the same settings"})};
  if (relayed) return {.context = std::move(relayed)};
  if (groups == Route::Groups::named) return named_destination(request, contexts);
  if (home == 0 || (groups != Route::Groups::of_tenant && contexts.tenants().placed()))
    return {.context = request.context};
  return {.group = home, .context = serving_context(contexts, home)};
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

// Waits for memory, for a read barrier and for the tenant's turn, as the route needs. The barrier comes
// before the turn: it may wait for a leader, and inside the turn it would hold up the tenant's routes that
// need no leader.
Task<void> run_after_waits(std::shared_ptr<Request> request) {
  RequestResult<void> ready;
  if (!request->reserve()) ready = co_await request->wait_for_memory();
  if (ready && needs_barrier(*request)) {
    ready = co_await request->catch_up();
    if (ready) request->context->set_limits_loaded();
  }
  if (ready && request->route.cost == Cost::scan) ready = co_await request->scan();
  if (!ready) co_return request->responder.send(error_response(ready.error()));
  decide_and_run(request);
}

void run_handler(const std::shared_ptr<Request>& request) {
  if (!request->reserve() || needs_barrier(*request) || request->route.cost == Cost::scan)
    return start(run_after_waits(request));
  decide_and_run(request);
}

// Runs a copy of the request in one Raft group. The copy has no client, so a client that disconnects cannot
// cancel it in some groups and leave them different from the others.
Task<http::Response> run_copy(const Request& request, std::size_t number) {
  const SharedContext group = serving_context(*request.context->group.all, number);
  if (!group) co_return co_await relay_copy(request, number);
  co_return co_await completion<http::Response>([&](auto done) {
    const auto copy = std::make_shared<Request>(request.route, group, http::Request(request.http),
                                                http::Responder::to_callback(std::move(done)));
    copy->tenant = request.tenant;
    copy->keep_alive = request.keep_alive;
    run_handler(copy);
  });
}

Task<void> run_in_every_group(std::shared_ptr<Request> request) {
  std::vector<Task<http::Response>> copies;
  copies.reserve(group_count(*request->context));
  for (std::size_t group = 0; group < group_count(*request->context); ++group)
    copies.push_back(run_copy(*request, group));
  std::vector<http::Response> responses = co_await when_all(std::move(copies));
  const auto failed = std::ranges::find_if(responses, [](const auto& one) { return one.status != 200; });
  request->responder.send(std::move(failed != responses.end() ? *failed : responses.front()));
}

// Shared by the route table and by the requests in flight.
struct Endpoint : std::enable_shared_from_this<Endpoint> {
  Endpoint(Route declared, std::shared_ptr<const Contexts> groups)
      : route(std::move(declared)), contexts(std::move(groups)) {}

  void handle(http::Request&& received, http::Responder responder, std::uint64_t decoded_bytes) const {
    SharedContext relayed = std::static_pointer_cast<Context>(std::move(received.relayed));
    const bool spreads = in_every_group && !relayed;
    const auto request =
        make_pooled<Request>(route, contexts->find(0), std::move(received), std::move(responder));
    request->keep_alive = shared_from_this();
    Destination to = destination_of(*request, *contexts, std::move(relayed));
    if (!to.rejection && !to.context) return start(relay_request(request, to.group, to.node));
    // If the decompressed size is unknown or above the limit, charge only the body, and leave it to the
    // parser to report the error.
    const bool decodes = decoded_bytes < request->decompressed_limit(kUnknownDecodedBytes);
    request->size.input_bytes = decodes ? decoded_bytes : request->http.body.size();
    if (auto rejection = admit(*request)) return request->responder.send(*std::move(rejection));
    if (to.rejection) return request->responder.send(*std::move(to.rejection));
    request->context = std::move(to.context);
    if (spreads) return start(run_in_every_group(request));
    run_handler(request);
  }

  // Checks the input. Returns the rejection, if any.
  std::optional<http::Response> admit(Request& request) const {
    // Reserve memory first, because even the checks below copy names. A request that can never fit is refused
    // here. One that only has to wait for other requests does so in run_handler().
    if (const auto room = request.reserve(); !room && room.error().code == ErrorCode::body_too_large)
      return error_response(room.error());
    if (auto error = check_format(request)) return error_response(*error);
    if (auto error = known.check_limits(request)) return error_response(*error);
    IgnoredInput ignored = known.unknown_in(request);
    if (ignored.error()) return error_response(*ignored.error());
    if (!request.settings().tenancy_header && !request.http.tenant_header.empty())
      ignored.add("header", "x-queen-tenant");
    // charge_response() may replace a response with an error, which must not happen to the result of a push.
    // That result is charged only by its connection.
    if (route.permission.access != Access::write_only)
      request.responder.add_filter([budget = request.settings().responses,
                                    access = route.permission.access](http::Response& response) {
        charge_response(*budget, access, response);
      });
    request.report(ignored);
    return std::nullopt;
  }

  const Route route;
  const std::shared_ptr<const Contexts> contexts;
  const KnownInput known{route};
  const bool in_every_group =
      contexts->tenants().count() > 1 &&
      (route.groups == Route::Groups::every ||
       (route.groups == Route::Groups::of_all_nodes && !contexts->tenants().placed()));
};

}  // namespace

SharedContext serving_context(const Contexts& contexts, std::size_t group) {
  SharedContext context = contexts.find(group);
  const placement::Relay* relay =
      context && group != placement::kDirectoryGroup ? context->settings.relay : nullptr;
  if (relay != nullptr && relay->is_remote(group)) return nullptr;
  return context;
}

void add_route(http::Routes& routes, Route route, std::shared_ptr<const Contexts> contexts) {
  const auto endpoint = std::make_shared<const Endpoint>(std::move(route), std::move(contexts));
  const auto handler = [endpoint](http::Request&& request, http::Responder responder) {
    request::remove_byte_order_mark(request.body);
    const std::uint64_t bytes = decoded_size(request.body);
    if (bytes < kLargeRequestBytes) return endpoint->handle(std::move(request), std::move(responder), bytes);
    // Parsing 60 MiB takes about half a second, in which this thread would serve nobody else.
    const SharedContext node = endpoint->contexts->find(0);
    FairPool& parsers = *node->parsers;
    const auto tenant = Uuid::parse(named_tenant(request, node->settings));
    parsers.post(tenant ? tenant->str() : std::string(), bytes,
                 [endpoint, &parsers, bytes, request = std::move(request),
                  responder = std::move(responder)]() mutable {
                   if (responder.client_gone() && parsers.has_waiting()) return shed_request(responder);
                   endpoint->handle(std::move(request), std::move(responder), bytes);
                 });
  };
  routes.add(endpoint->route.method, endpoint->route.pattern, handler);
}

}  // namespace queen::api
