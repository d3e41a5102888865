#include "api/api.h"

#include "api/route.h"

namespace queen::api {

// The files of routes/. Each defines `<name>_routes::routes()`; the text is its tag in OpenAPI.
#define QUEEN_ROUTE_FILES(ROW)       \
  ROW(push, "messages")              \
  ROW(pop, "messages")               \
  ROW(ack, "messages")               \
  ROW(transaction, "messages")       \
  ROW(kv, "state")                   \
  ROW(lock, "state")                 \
  ROW(timer, "state")                \
  ROW(stream, "streams")             \
  ROW(ephemeral, "in-memory queues") \
  ROW(fetch, "reads")                \
  ROW(browse, "reads")               \
  ROW(configure, "queues")           \
  ROW(queue, "queues")               \
  ROW(control, "controls")           \
  ROW(erasure, "controls")           \
  ROW(dead_letter, "dead letters")   \
  ROW(redrive, "dead letters")       \
  ROW(trace, "traces")               \
  ROW(analytics, "analytics")        \
  ROW(node_metrics, "analytics")     \
  ROW(cluster, "cluster")            \
  ROW(access, "access")              \
  ROW(backup, "system")              \
  ROW(system, "system")              \
  ROW(consumer, "consumer groups")   \
  ROW(group, "consumer groups")

#define QUEEN_DECLARE(name, tag) \
  namespace name##_routes {      \
    std::vector<Route> routes(); \
  }
QUEEN_ROUTE_FILES(QUEEN_DECLARE)

std::vector<Route> api_routes() {
  std::vector<Route> all;
#define QUEEN_APPEND(name, text) \
  for (Route& one : name##_routes::routes()) all.emplace_back(std::move(one)).doc.tag = text;
  QUEEN_ROUTE_FILES(QUEEN_APPEND)
  return all;
}

namespace {

using WeakContexts = std::vector<std::weak_ptr<Context>>;

Task<void> leave_ephemeral(std::weak_ptr<Context> weak) {
  if (const SharedContext context = weak.lock()) co_await context->ephemeral.leave();
}

// Holds the context only between its waits.
Task<void> refresh_usage(std::weak_ptr<Context> weak, broker::Broker& node, Job& job) {
  while (!weak.expired()) {
    bool due = false;
    if (const auto context = weak.lock())
      due = !context->limits_loaded || context->limiter.has_usage_limits();
    // A node that is behind, as after a restart, would count too little and accept writes beyond the quota.
    if (due && node.cluster() != nullptr) {
      const auto passed = co_await job.wait(node.queries().barrier());
      due = passed.has_value();
      if (!due) job.fail("a read barrier failed: " + std::string(name_of(passed.error().code)));
    }
    if (const auto context = weak.lock(); context && due) {
      context->set_limits_loaded();
      context->limiter.count_due();
    }
    co_await job.rest(broker::TenantLimiter::kTickUs);
  }
}

ApiHandle handle_of(const WeakContexts& contexts) {
  ApiHandle handle;
  for (const auto& context : contexts) handle.ephemeral.push_back(&context.lock()->ephemeral.engine());
  handle.hand_over = [contexts](UniqueFunction<void()> done) {
    std::vector<Task<void>> departures;
    for (const auto& context : contexts) departures.push_back(leave_ephemeral(context));
    start(when_all(std::move(departures)), std::move(done));
  };
  handle.release_pops = [contexts] {
    for (const auto& weak : contexts)
      if (const SharedContext context = weak.lock()) context->ephemeral.release_pops();
  };
  return handle;
}

}  // namespace

void add_usage_job(const SharedContext& context) {
  broker::AdminService& admin = context->broker.admin();
  admin.jobs().add("quota-usage", Runs::on_every_node, admin.scan_lane(), Pace::normal, refresh_usage,
                   std::weak_ptr(context), std::ref(context->broker));
}

ApiHandle add_routes(auth::RouteTable& routes, std::vector<Route> table, const RaftGroups& groups,
                     Clock& clock, Random& random, Executor& timers, FairPool& parsers,
                     const ApiSettings& settings, const Logger& log) {
  std::vector<SharedContext> contexts;
  contexts.reserve(groups.brokers.size());
  for (broker::Broker* broker : groups.brokers)
    contexts.emplace_back(new Context{*broker, clock, random, timers, settings, log});
  const WeakContexts weak(contexts.begin(), contexts.end());
  for (std::size_t group = 0; group < contexts.size(); ++group) {
    if (contexts.size() > 1) contexts[group]->group = {group, weak, groups.group_of};
    add_usage_job(contexts[group]);
    for (const Route& declared : table)
      if (declared.prepare != nullptr) declared.prepare(contexts[group]);
  }
  routes.add(
      {Method::get, "/openapi.json", {Access::read_only, Scope::state_read, Operation::read}},
      [document = openapi_document(table, settings.version)](
          const http::Request&, http::Responder responder) { responder.send(text_response(200, document)); });
  routes.fallback([](const http::Request& request, http::Responder responder) {
    responder.send(no_such_route(request.path));
  });
  for (const Route& one : table) routes.access.push_back({one.method, one.pattern, one.permission});
  add_routes(routes, std::move(table), contexts, parsers);
  return handle_of(weak);
}

}  // namespace queen::api
