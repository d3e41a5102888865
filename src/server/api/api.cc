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
  ROW(retention, "queues")           \
  ROW(control, "controls")           \
  ROW(erasure, "controls")           \
  ROW(dead_letter, "dead letters")   \
  ROW(redrive, "dead letters")       \
  ROW(trace, "traces")               \
  ROW(analytics, "analytics")        \
  ROW(node_metrics, "analytics")     \
  ROW(cluster, "cluster")            \
  ROW(placement, "cluster")          \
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

Task<void> leave_ephemeral(SharedContext context) {
  if (context) co_await context->ephemeral.leave();
}

// Recounts the usage of the tenants that have a quota. It does not hold the context while it waits, so that
// the job cannot keep the replica open.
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

class AttachedContext final : public broker::Attachment {
 public:
  explicit AttachedContext(SharedContext context) : context_(std::move(context)) {
    context_->group.all->publish(context_->group.number, *context_);
  }
  ~AttachedContext() override {
    if (!released_) withdraw([] {});
  }

  void release(UniqueFunction<void()> done) override {
    constexpr std::int64_t kHandOverUs = 15'000'000;
    released_ = true;
    // The hand-over of ephemeral queues holds the context as a request does, until it has ended or its time
    // is up. Both happen on `timers`.
    auto held = std::make_shared<SharedContext>(context_->group.all->find(context_->group.number));
    withdraw(std::move(done));
    context_->timers.post([&context = *context_, held = std::move(held)] {
      const auto end = [&context, weak = std::weak_ptr(held)] {
        context.ephemeral.release_pops();
        if (const auto request = weak.lock()) request->reset();
      };
      context.timers.post_after(kHandOverUs, [&context, held, end] {
        if (*held) context.log.warn("ephemeral_hand_over_incomplete", {{"group", context.group.number}});
        end();
      });
      start(context.ephemeral.leave(), end);
    });
  }

 private:
  // When the node stops, requests may outlive this object, so the last of them owns the context.
  void withdraw(UniqueFunction<void()> unused) {
    context_->group.all->withdraw(context_->group.number,
                                  [context = context_, unused = std::move(unused)]() mutable {
                                    context.reset();
                                    unused();
                                  });
  }

  const SharedContext context_;
  bool released_ = false;
};

}  // namespace

void add_usage_job(const SharedContext& context) {
  broker::AdminService& admin = context->broker.admin();
  admin.jobs().add("quota-usage", Runs::on_every_node, admin.scan_lane(), Pace::normal, refresh_usage,
                   std::weak_ptr(context), std::ref(context->broker));
}

Api::Api(auth::RouteTable& routes, std::vector<Route> table, Parts parts)
    : parts_(std::move(parts)), contexts_(std::make_shared<Contexts>(parts_.tenants)) {
  routes.add(
      {Method::get, "/openapi.json", {Access::read_only, Scope::state_read, Operation::read}},
      [document = openapi_document(table, parts_.settings.version)](
          const http::Request&, http::Responder responder) { responder.send(text_response(200, document)); });
  routes.fallback([](const http::Request& request, http::Responder responder) {
    responder.send(no_such_route(request.path));
  });
  for (Route& one : table) {
    routes.access.push_back({one.method, one.pattern, one.permission});
    if (one.prepare) setups_.push_back(one.prepare);
    add_route(routes, std::move(one), contexts_);
  }
}

std::unique_ptr<broker::Attachment> Api::attach(std::size_t group, broker::Broker& broker, Executor& timers) {
  const SharedContext context(
      new Context{broker, parts_.clock, parts_.random, timers, parts_.settings, parts_.log});
  context->parsers = &parts_.parsers;
  context->group = {group, contexts_};
  add_usage_job(context);
  for (const auto& setup : setups_) setup(context);
  return std::make_unique<AttachedContext>(context);
}

void Api::hand_over(UniqueFunction<void()> done) const {
  std::vector<Task<void>> departures;
  for (const SharedContext& context : contexts_->all()) departures.push_back(leave_ephemeral(context));
  start(when_all(std::move(departures)), std::move(done));
}

void Api::release_pops() const {
  for (const SharedContext& context : contexts_->all()) {
    if (!context) continue;
    context->stopping.request_stop();
    context->ephemeral.release_pops();
  }
}

void add_routes(http::Routes& routes, std::vector<Route> table, const SharedContext& context,
                FairPool& parsers) {
  context->parsers = &parsers;
  context->group.all->publish(0, *context);
  for (Route& one : table) add_route(routes, std::move(one), {context, context->group.all.get()});
}

}  // namespace queen::api
