// The route table, and the checks that run before every handler.
#include <algorithm>
#include <array>
#include <atomic>

#include "api/admin/analytics.h"
#include "api/admin/backups.h"
#include "api/admin/encryption_keys.h"
#include "api/admin/switches.h"
#include "api/admin/tenant_purge.h"
#include "api/admin/throughput.h"
#include "api/api.h"
#include "api/cluster/cluster.h"
#include "api/common/barrier.h"
#include "api/common/context.h"
#include "api/common/large_requests.h"
#include "api/common/memory_pressure.h"
#include "api/common/names.h"
#include "api/common/raft_groups.h"
#include "api/common/scan_queue.h"
#include "api/dead_letters/dead_letters.h"
#include "api/ephemeral/ephemeral.h"
#include "api/groups/consumer_groups.h"
#include "api/groups/group_commands.h"
#include "api/kv/console.h"
#include "api/kv/kv.h"
#include "api/lake/lake_handlers.h"
#include "api/locks/locks.h"
#include "api/messages/ack.h"
#include "api/messages/binary_body.h"
#include "api/messages/browse.h"
#include "api/messages/changed.h"
#include "api/messages/fetch.h"
#include "api/messages/lease.h"
#include "api/messages/offsets.h"
#include "api/messages/pop.h"
#include "api/messages/push.h"
#include "api/messages/transaction.h"
#include "api/openapi/document.h"
#include "api/queues/configure.h"
#include "api/queues/queues.h"
#include "api/queues/resources.h"
#include "api/streams/streams.h"
#include "api/timers/timers.h"
#include "api/traces/traces.h"
#include "ephemeral/cluster/router.h"
#include "json/writer.h"

namespace queen::api {
namespace {

using auth::Access;
using http::Method;

// A handler that reads the store without a command or a barrier of its own is wrapped in caught_up, unless it
// must work without a leader: status, summary, analytics, partitions/changed and the lists of ephemeral
// queues.
constexpr std::array kRoutes = {
    Route{Method::post, "/api/v1/push", Access::write_only, handle_push},
    Route{Method::get, "/api/v1/pop", Access::read_write, handle_pop_discovery},
    Route{Method::get, "/api/v1/pop/queue/:queue", Access::read_write, handle_pop_queue},
    Route{Method::get, "/api/v1/pop/queue/:queue/partition/:partition", Access::read_write,
          handle_pop_partition},
    Route{Method::post, "/api/v1/ack", Access::read_write, handle_ack},
    Route{Method::post, "/api/v1/ack/batch", Access::read_write, handle_ack},
    Route{Method::post, "/api/v1/lease/:leaseId/extend", Access::read_write, handle_lease_extend},
    Route{Method::post, "/api/v1/transaction", Access::read_write, with_limits<handle_transaction>},
    Route{Method::post, "/api/v1/fetch", Access::read_only, handle_fetch},
    Route{Method::post, "/api/v1/fetch/offsets", Access::read_only, caught_up<handle_fetch_offsets>},
    Route{Method::post, "/api/v1/partitions/changed", Access::read_only, handle_changed},
    Route{Method::post, "/api/v1/consumer-groups/positions", Access::read_only, handle_positions},
    Route{Method::get, "/api/v1/consumer-groups", Access::read_only, caught_up<handle_groups>},
    Route{Method::get, "/api/v1/consumer-groups/lagging", Access::read_only, caught_up<handle_lagging>},
    Route{Method::get, "/api/v1/consumer-groups/:group", Access::read_only, caught_up<handle_group>},
    Route{Method::post, "/api/v1/consumer-groups/:group/queues/:queue/seek", Access::read_write,
          handle_seek_queue},
    Route{Method::post, "/api/v1/consumer-groups/:group/queues/:queue/partitions/:partition/seek",
          Access::read_write, handle_seek_partition},
    Route{Method::post, "/api/v1/consumer-groups/:group/subscription", Access::read_write,
          handle_subscription},
    Route{Method::del, "/api/v1/consumer-groups/:group", Access::admin, handle_group_delete},
    Route{Method::del, "/api/v1/consumer-groups/:group/queues/:queue", Access::admin,
          handle_group_delete_queue},
    Route{Method::post, "/api/v1/configure", Access::read_write, handle_configure},
    Route{Method::get, "/api/v1/resources/queues", Access::read_only, caught_up<handle_queues>},
    Route{Method::get, "/api/v1/resources/queues/:queue", Access::read_only, caught_up<handle_queue>},
    Route{Method::get, "/api/v1/resources/queues/:queue/depth", Access::read_only, handle_depth},
    Route{Method::get, "/api/v1/resources/queues/:queue/sizes", Access::read_only, caught_up<handle_sizes>},
    Route{Method::get, "/api/v1/resources/partitions", Access::read_only, caught_up<handle_partitions>},
    Route{Method::get, "/api/v1/resources/namespaces", Access::read_only, caught_up<handle_namespaces>},
    Route{Method::get, "/api/v1/resources/tasks", Access::read_only, caught_up<handle_tasks>},
    Route{Method::get, "/api/v1/resources/overview", Access::read_only, caught_up<handle_overview>},
    Route{Method::get, "/api/v1/resources/summary", Access::read_only, handle_summary},
    Route{Method::get, "/api/v1/status", Access::read_only, handle_status},
    Route{Method::get, "/api/v1/status/queues", Access::read_only, handle_status_queues},
    Route{Method::get, "/api/v1/status/queues/:queue", Access::read_only, handle_status_queue},
    Route{Method::get, "/api/v1/status/analytics", Access::read_only, handle_status_analytics},
    Route{Method::get, "/api/v1/status/buffers", Access::read_only, handle_status_buffers},
    Route{Method::post, "/api/v1/stats/refresh", Access::admin, handle_stats_refresh},
    Route{Method::get, "/api/v1/analytics/system-metrics", Access::read_only, handle_system_metrics},
    Route{Method::get, "/api/v1/analytics/worker-metrics", Access::read_only, handle_worker_metrics},
    Route{Method::get, "/api/v1/analytics/queue-ops", Access::read_only, handle_queue_ops},
    Route{Method::get, "/api/v1/analytics/throughput", Access::read_only, handle_throughput},
    Route{Method::get, "/api/v1/analytics/queue-lag", Access::read_only, handle_queue_lag},
    Route{Method::get, "/api/v1/analytics/workload", Access::read_only, handle_workload},
    Route{Method::get, "/api/v1/analytics/retention", Access::read_only, handle_retention},
    Route{Method::get, "/api/v1/analytics/partition-liveness", Access::read_only, handle_partition_liveness},
    Route{Method::get, "/api/v1/analytics/dlq-signatures", Access::read_only, handle_dlq_signatures},
    Route{Method::get, "/api/v1/analytics/queue-parked-replicas", Access::read_only, handle_parked_replicas},
    Route{Method::get, "/api/v1/messages", Access::read_only, caught_up<handle_messages>},
    Route{Method::get, "/api/v1/messages/:partitionId/:transactionId", Access::read_only,
          caught_up<handle_message>},
    Route{Method::del, "/api/v1/resources/queues/:queue", Access::admin, handle_queue_delete},
    Route{Method::post, "/api/v1/kv", Access::read_write, with_limits<handle_kv>},
    Route{Method::post, "/api/v1/ephemeral/push", Access::write_only, handle_ephemeral_push},
    Route{Method::get, "/api/v1/ephemeral/pop", Access::read_write, handle_ephemeral_pop},
    Route{Method::post, "/api/v1/ephemeral/ack", Access::read_write, handle_ephemeral_ack},
    Route{Method::post, "/api/v1/ephemeral/configure", Access::read_write, handle_ephemeral_configure},
    Route{Method::post, "/api/v1/ephemeral/reset", Access::read_write, handle_ephemeral_reset},
    Route{Method::del, "/api/v1/ephemeral/queue/:queue", Access::admin, handle_ephemeral_delete},
    Route{Method::get, "/api/v1/ephemeral/queues", Access::read_only, handle_ephemeral_queues},
    Route{Method::get, "/api/v1/ephemeral/queues/:queue/depth", Access::read_only, handle_ephemeral_depth},
    Route{Method::post, "/api/v1/ephemeral/_adopt", Access::admin, handle_ephemeral_peer},
    Route{Method::post, "/api/v1/ephemeral/_leaving", Access::admin, handle_ephemeral_peer},
    Route{Method::get, "/api/v1/ephemeral/_ready", Access::admin, handle_ephemeral_peer},
    Route{Method::post, "/api/v1/timers", Access::write_only, with_limits<handle_timers>},
    Route{Method::get, "/api/v1/timers/:queue", Access::read_only, handle_timer_list},
    Route{Method::get, "/api/v1/timers/:queue/*timerKey", Access::read_only, handle_timer_peek},
    Route{Method::del, "/api/v1/timers/:queue/*timerKey", Access::read_write, handle_timer_cancel},
    Route{Method::get, "/api/v1/system/shared-state", Access::admin, handle_shared_state},
    Route{Method::post, "/api/v1/system/kv", Access::admin, with_limits<handle_system_kv>},
    Route{Method::get, "/api/v1/system/kv-timers", Access::admin, caught_up<handle_kv_timers>},
    Route{Method::post, "/api/v1/system/kv-timers", Access::admin, in_every_group<handle_kv_timers_switch>},
    Route{Method::get, "/api/v1/system/ephemeral", Access::admin, caught_up<handle_get_ephemeral_switch>},
    Route{Method::post, "/api/v1/system/ephemeral", Access::admin, in_every_group<handle_ephemeral_switch>},
    Route{Method::get, "/api/v1/system/encryption-keys", Access::admin,
          in_named_group<caught_up<handle_encryption_keys>>},
    Route{Method::post, "/api/v1/system/encryption-keys", Access::admin,
          in_every_group<handle_encryption_key_state>},
    Route{Method::post, "/api/v1/system/backups", Access::admin, handle_backup_create},
    Route{Method::get, "/api/v1/system/backups/:id/chunks/:number", Access::admin, handle_backup_chunk},
    Route{Method::del, "/api/v1/system/backups/:id", Access::admin, handle_backup_release},
    Route{Method::post, "/api/v1/system/quota", Access::admin, handle_quota},
    Route{Method::post, "/api/v1/system/quotas", Access::admin, handle_quota},
    Route{Method::post, "/api/v1/resources/quota", Access::admin, handle_quota},
    Route{Method::del, "/api/v1/resources/tenant", Access::admin, handle_tenant_purge},
    Route{Method::get, "/api/v1/raft/status", Access::read_only, in_named_group<handle_raft_status>},
    Route{Method::get, "/api/v1/raft/members", Access::read_only, in_named_group<handle_raft_members>},
    Route{Method::get, "/api/v1/raft/liveness", Access::read_only, in_named_group<handle_raft_liveness>},
    Route{Method::get, "/api/v1/system/raft/membership", Access::admin, in_named_group<handle_membership>},
    Route{Method::post, "/api/v1/system/raft/membership/learners", Access::admin,
          in_every_group<handle_add_learner>},
    Route{Method::post, "/api/v1/system/raft/membership/promote", Access::admin,
          in_every_group<handle_promote>},
    Route{Method::put, "/api/v1/system/raft/membership/voters", Access::admin,
          in_every_group<handle_set_voters>},
    Route{Method::del, "/api/v1/system/raft/membership/members/:id", Access::admin,
          in_every_group<handle_remove_member>},
    Route{Method::get, "/api/v1/kv/:ns/*key", Access::read_only, with_limits<handle_kv_get>},
    Route{Method::put, "/api/v1/kv/:ns/*key", Access::read_write, with_limits<handle_kv_put>},
    Route{Method::del, "/api/v1/kv/:ns/*key", Access::read_write, with_limits<handle_kv_delete>},
    Route{Method::post, "/api/v1/locks", Access::read_write, with_limits<handle_locks>},
    Route{Method::get, "/api/v1/resources/kv/namespaces", Access::read_only,
          with_limits<handle_kv_namespaces>},
    Route{Method::post, "/api/v1/resources/kv/list", Access::read_only, with_limits<handle_kv_list>},
    Route{Method::post, "/streams/v1/queries", Access::read_write, with_limits<handle_streams_query>},
    Route{Method::post, "/streams/v1/state/get", Access::read_only, handle_streams_state},
    Route{Method::post, "/streams/v1/state/partitions", Access::read_only, handle_streams_partitions},
    Route{Method::post, "/streams/v1/claim", Access::read_write, handle_streams_claim},
    Route{Method::post, "/streams/v1/cycle", Access::read_write, handle_streams_cycle},
    Route{Method::get, "/api/v1/dlq", Access::read_only, caught_up<handle_dlq_list>},
    Route{Method::del, "/api/v1/dlq", Access::admin, caught_up<handle_dlq_purge>},
    Route{Method::post, "/api/v1/dlq/:id/replay", Access::read_write, caught_up<handle_dlq_replay>},
    Route{Method::del, "/api/v1/messages/:partitionId/:transactionId", Access::read_write,
          caught_up<handle_message_delete>},
    Route{Method::post, "/api/v1/messages/:partitionId/:transactionId/retry", Access::read_write,
          caught_up<handle_message_retry>},
    Route{Method::post, "/api/v1/traces", Access::read_write, handle_trace_append},
    Route{Method::get, "/api/v1/traces/names", Access::read_only, caught_up<handle_trace_names>},
    Route{Method::get, "/api/v1/traces/by-name/:name", Access::read_only, caught_up<handle_traces_by_name>},
    Route{Method::get, "/api/v1/traces/:partitionId/:transactionId", Access::read_only,
          caught_up<handle_traces_of_message>},
    Route{Method::get, "/api/v1/lake", Access::read_only, handle_lake<LakeRoute::status>},
    Route{Method::get, "/api/v1/lake/queues/:queue/windows", Access::read_only,
          handle_lake<LakeRoute::windows>},
    Route{Method::get, "/api/v1/lake/queues/:queue/columns", Access::read_only,
          handle_lake<LakeRoute::get_columns>},
    Route{Method::put, "/api/v1/lake/queues/:queue/columns", Access::read_write,
          handle_lake<LakeRoute::put_columns>},
    Route{Method::del, "/api/v1/lake/queues/:queue/loss", Access::admin,
          handle_lake<LakeRoute::acknowledge_loss>},
    Route{Method::get, "/iceberg/v1/config", Access::read_only, handle_lake<LakeRoute::config>},
    Route{Method::get, "/iceberg/v1/namespaces", Access::read_only, handle_lake<LakeRoute::list_namespaces>},
    Route{Method::get, "/iceberg/v1/namespaces/:namespace", Access::read_only,
          handle_lake<LakeRoute::load_namespace>},
    Route{Method::head, "/iceberg/v1/namespaces/:namespace", Access::read_only,
          handle_lake<LakeRoute::load_namespace>},
    Route{Method::get, "/iceberg/v1/namespaces/:namespace/tables", Access::read_only,
          handle_lake<LakeRoute::list_tables>},
    Route{Method::get, "/iceberg/v1/namespaces/:namespace/tables/:table", Access::read_only,
          handle_lake<LakeRoute::load_table>},
    Route{Method::head, "/iceberg/v1/namespaces/:namespace/tables/:table", Access::read_only,
          handle_lake<LakeRoute::load_table>},
    Route{Method::post, "/iceberg/v1/namespaces/:namespace/tables/:table/metrics", Access::read_only,
          handle_lake<LakeRoute::report_metrics>},
    Route{Method::post, "/iceberg/v1/*path", Access::read_only, handle_lake<LakeRoute::unsupported>},
    Route{Method::del, "/iceberg/v1/*path", Access::read_only, handle_lake<LakeRoute::unsupported>},
};

http::Response malformed_tenant() {
  http::Response response;
  response.status = 400;
  response.body = R"x({"error":"invalid x-queen-tenant header (must be a UUID)"})x";
  return response;
}

// Whether a route's work grows with the tenant's data, so that its requests go through the ScanQueue.
enum class ScanKind : std::uint8_t { none, local, needs_leader };

ScanKind scan_kind_of(const Route& route) {
  constexpr auto kLocal = std::to_array<std::string_view>(
      {"/api/v1/status", "/api/v1/status/queues", "/api/v1/status/queues/:queue", "/api/v1/status/analytics",
       "/api/v1/analytics/queue-ops", "/api/v1/analytics/queue-lag", "/api/v1/analytics/workload",
       "/api/v1/analytics/retention", "/api/v1/analytics/partition-liveness",
       "/api/v1/analytics/dlq-signatures"});
  constexpr auto kNeedsLeader = std::to_array<std::string_view>(
      {"/api/v1/consumer-groups", "/api/v1/consumer-groups/lagging", "/api/v1/consumer-groups/:group",
       "/api/v1/resources/queues", "/api/v1/resources/queues/:queue", "/api/v1/resources/queues/:queue/depth",
       "/api/v1/resources/queues/:queue/sizes", "/api/v1/resources/partitions", "/api/v1/resources/overview",
       "/api/v1/messages", "/api/v1/messages/:partitionId/:transactionId", "/api/v1/dlq",
       "/api/v1/traces/names"});
  if (route.method != Method::get) return ScanKind::none;
  if (std::ranges::count(kLocal, route.pattern) > 0) return ScanKind::local;
  return std::ranges::count(kNeedsLeader, route.pattern) > 0 ? ScanKind::needs_leader : ScanKind::none;
}

// Calls `run(context, inbound)` with the context of the tenant's group, or responds with an error.
template <class Run>
void with_tenant(const SharedContext& context, http::Request request, std::unique_ptr<Reply> reply,
                 const Run& run) {
  const bool bound = request.principal && !request.principal->tenant.empty();
  TenantChoice choice = bound ? choose_tenant(true, request.principal->tenant)
                              : choose_tenant(context->settings.tenancy_header, request.tenant_header);
  if (choice.verdict == TenantChoice::Verdict::malformed) return reply->send(malformed_tenant());
  if (choice.verdict == TenantChoice::Verdict::reserved)
    return reply->send(error_response("reserved_tenant", "this tenant is reserved: no route acts on it"));
  Inbound inbound{std::move(request), std::move(choice.tenant), std::move(reply)};
  if (context->group.all.empty()) return run(context, std::move(inbound));
  const SharedContext of_tenant = context_of_tenant(context, inbound.tenant);
  run(of_tenant, std::move(inbound));
}

void add_scan(ScanQueue& scans, const SharedContext& context, RouteHandler handler, Inbound inbound) {
  const std::string tenant = inbound.tenant;
  auto reply = std::move(inbound.reply);
  scans.add(tenant, std::move(reply),
            [context, handler, waiting = std::move(inbound)](std::unique_ptr<Reply> back) mutable {
              waiting.reply = std::move(back);
              context->broker.queries().post([context, handler, started = std::move(waiting)]() mutable {
                handler(context, std::move(started));
              });
            });
}

// Counts a response against the budget until the client has it, or replaces it with an error.
void charge_response(ResponseBudget& budget, Access access, http::Response& response) {
  if (response.undelivered) return;  // pops and fetches charge for themselves
  const bool read_only = access == Access::read_only;
  const std::size_t bytes = response.body.size();
  if (bytes < ResponseBudget::kChargedBytesMin) return;
  if (read_only ? !budget.admits(bytes) : !budget.admits_write_result(bytes)) {
    response = read_only ? response_budget_error()
                         : request_error_response({"outcome_unknown", ResponseBudget::kExhausted});
    return;
  }
  response.undelivered = std::make_shared<http::Undelivered>([charge = budget.charge(bytes)] {});
}

// Shared by the route table and by the large requests that are waiting.
struct Endpoint {
  std::vector<SharedContext> contexts;  // by Raft group
  RouteHandler handler;
  KnownInput known;
  Access access;
  ScanKind scan_kind;
  std::shared_ptr<ScanQueue> scans;  // shared by all routes

  void handle(http::Request request, http::Responder responder) const {
    if (auto error = known.check_limits(request)) return responder.send(request_error_response(*error));
    const SharedContext& context = contexts.front();
    IgnoredInput ignored = known.unknown_in(request);
    if (ignored.error()) return responder.send(request_error_response(*ignored.error()));
    if (!context->settings.tenancy_header && !request.tenant_header.empty())
      ignored.add("header", "x-queen-tenant");
    // Responses to pushes are bounded otherwise: pushes are rejected under memory pressure.
    if (access != Access::write_only)
      responder.add_filter([budget = context->settings.responses, kind = access](http::Response& response) {
        charge_response(*budget, kind, response);
      });
    auto reply = reply_to(std::move(responder));
    report_ignored(*context, request, reply, ignored);
    if (scan_kind == ScanKind::none) return serve(context, handler, std::move(request), std::move(reply));
    with_tenant(context, std::move(request), std::move(reply),
                [this](const SharedContext& group, Inbound inbound) { scan(group, std::move(inbound)); });
  }

  // The wait for a leader precedes the queue. Inside it, it would hold up the routes that work without one.
  void scan(const SharedContext& context, Inbound inbound) const {
    if (scan_kind == ScanKind::local) return add_scan(*scans, context, handler, std::move(inbound));
    auto reply = std::move(inbound.reply);
    catch_up(context, std::move(reply),
             [queue = scans, context, run = handler,
              waiting = std::move(inbound)](std::unique_ptr<Reply> back) mutable {
               waiting.reply = std::move(back);
               add_scan(*queue, context, run, std::move(waiting));
             });
  }
};

using WeakContexts = std::vector<std::weak_ptr<Context>>;

void hand_over_ephemeral(const WeakContexts& contexts, UniqueFunction<void()> done) {
  struct Countdown {
    std::atomic<std::size_t> left;
    UniqueFunction<void()> done;
  };
  const auto countdown = std::make_shared<Countdown>();
  countdown->left = contexts.size();
  countdown->done = std::move(done);
  const auto count_one = [countdown] {
    if (--countdown->left == 0) countdown->done();
  };
  for (const auto& weak : contexts) {
    const auto context = weak.lock();
    if (context && context->ephemeral_router) {
      context->ephemeral_router->leave(count_one);
    } else {
      count_one();
    }
  }
}

void release_ephemeral_pops(const std::weak_ptr<Context>& weak) {
  const auto context = weak.lock();
  if (!context) return;
  context->stopping = true;
  context->ephemeral_batches.close();
  if (context->ephemeral_router) return context->ephemeral_router->release_pops();
  context->ephemeral.release_parked();
}

ApiHandle handle_of(const WeakContexts& contexts) {
  std::vector<const ephemeral::Engine*> engines;
  for (const auto& context : contexts) engines.push_back(&context.lock()->ephemeral);
  return {std::move(engines),
          [contexts](UniqueFunction<void()> done) { hand_over_ephemeral(contexts, std::move(done)); },
          [contexts] { std::ranges::for_each(contexts, release_ephemeral_pops); }};
}

}  // namespace

std::span<const Route> api_routes() {
  return kRoutes;
}

std::string producer_of(const http::Request& request) {
  constexpr std::size_t kBytesMax = 255;
  if (!request.principal) return {};
  std::string producer = to_valid_utf8(request.principal->subject);
  if (producer.size() > kBytesMax) producer.resize(kBytesMax);
  while (!is_utf8(producer)) producer.pop_back();  // the limit may have split a character
  return producer;
}

http::Response json_response(int status, std::string body) {
  http::Response response;
  response.status = status;
  response.body = std::move(body);
  return response;
}

http::Response request_error_response(const broker::RequestError& error) {
  return error_response(error.code, error.error);
}

http::Response timeout_response() {
  return error_response("timeout", "the deadline passed; a write may still take effect");
}

http::Response no_such_route(std::string_view path) {
  http::Response response;
  response.status = error_row("no_such_route").status;
  JsonWriter out(response.body);
  // The path comes from the client and may not be valid UTF-8.
  out.open('{').name("code").text("no_such_route").name("error").text("not found");
  out.name("path").text(to_valid_utf8(path)).close('}');
  return response;
}

void serve(const SharedContext& context, RouteHandler handler, http::Request request,
           std::unique_ptr<Reply> reply) {
  with_tenant(context, std::move(request), std::move(reply), handler);
}

ApiHandle add_routes(http::Routes& routes, const RaftGroups& groups, Clock& clock, Random& random,
                     Executor& timers, Pool& parsers, const ApiSettings& settings, const Logger& log) {
  std::vector<SharedContext> contexts;
  contexts.reserve(groups.brokers.size());
  for (broker::Broker* broker : groups.brokers)
    contexts.emplace_back(new Context{*broker, clock, random, timers, settings, log});
  const WeakContexts weak(contexts.begin(), contexts.end());
  for (std::size_t group = 0; group < contexts.size(); ++group) {
    if (contexts.size() > 1) contexts[group]->group = {group, weak, groups.group_of};
    start_usage_refresh(contexts[group]);
    serve_node_status(contexts[group]);
    serve_throughput(contexts[group]);
    start_ephemeral_router(*contexts[group]);
  }
  const auto large = std::make_shared<LargeRequests>(parsers, clock);
  const auto scans = std::make_shared<ScanQueue>();
  std::vector<KnownInput> inputs = KnownInput::of_all_routes();
  for (std::size_t i = 0; i < kRoutes.size(); ++i) {
    const auto endpoint =
        std::make_shared<const Endpoint>(Endpoint{contexts, kRoutes[i].handler, std::move(inputs[i]),
                                                  kRoutes[i].access, scan_kind_of(kRoutes[i]), scans});
    routes.add(kRoutes[i].method, kRoutes[i].pattern,
               [endpoint, large](http::Request request, http::Responder responder) {
                 const std::uint64_t bytes = decoded_size(request.body);
                 if (bytes < LargeRequests::kBytesMin)
                   return endpoint->handle(std::move(request), std::move(responder));
                 large->post(bytes, [endpoint, request = std::move(request),
                                     responder = std::move(responder)]() mutable {
                   if (!responder.client_gone()) endpoint->handle(std::move(request), std::move(responder));
                 });
               });
  }
  const auto document = std::make_shared<const std::string>(openapi_document(kRoutes, settings.version));
  routes.add(Method::get, "/openapi.json", [document](const http::Request&, http::Responder responder) {
    responder.send(json_response(200, *document));
  });
  routes.fallback([](const http::Request& request, http::Responder responder) {
    responder.send(no_such_route(request.path));
  });
  return handle_of(weak);
}

}  // namespace queen::api
