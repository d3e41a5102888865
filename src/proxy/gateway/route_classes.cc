#include "proxy/gateway/route_classes.h"

#include <algorithm>
#include <array>

namespace queen::proxy {
namespace {

constexpr auto make_route_rules() {
  using enum http::Method;
  using enum RouteClass;
  constexpr bool kGrows = true;
  return std::array{
      RouteRule{post, "/api/v1/push", produce, Operation::push, {}, kGrows},
      RouteRule{post, "/api/v1/transaction", produce, Operation::txn, {}, kGrows},

      RouteRule{get, "/api/v1/pop/queue/:queue", consume, Operation::delivery},
      RouteRule{get, "/api/v1/pop/queue/:queue/partition/:partition", consume, Operation::delivery},
      RouteRule{post, "/api/v1/fetch", consume, Operation::delivery},
      RouteRule{post, "/api/v1/ack", consume, Operation::delivery},
      RouteRule{post, "/api/v1/ack/batch", consume, Operation::delivery},
      RouteRule{post, "/api/v1/lease/:leaseId/extend", consume, Operation::delivery},
      RouteRule{post, "/api/v1/fetch/offsets", consume},
      RouteRule{post, "/api/v1/partitions/changed", consume},
      RouteRule{post, "/api/v1/consumer-groups/positions", consume},

      RouteRule{post, "/api/v1/configure", queue_admin, Operation::configure},
      RouteRule{del, "/api/v1/resources/queues/:queue", queue_admin, Operation::configure},
      RouteRule{post, "/api/v1/consumer-groups/:group/queues/:queue/seek", queue_admin, Operation::configure},
      RouteRule{post, "/api/v1/consumer-groups/:group/queues/:queue/partitions/:partition/seek", queue_admin,
                Operation::configure},
      RouteRule{post, "/api/v1/consumer-groups/:group/subscription", queue_admin, Operation::configure},
      RouteRule{del, "/api/v1/consumer-groups/:group", queue_admin, Operation::configure},
      RouteRule{del, "/api/v1/consumer-groups/:group/queues/:queue", queue_admin, Operation::configure},
      RouteRule{put, "/api/v1/lake/queues/:queue/columns", queue_admin, Operation::configure},
      RouteRule{del, "/api/v1/lake/queues/:queue/loss", queue_admin, Operation::configure},
      RouteRule{del, "/api/v1/dlq", queue_admin, Operation::configure},
      RouteRule{del, "/api/v1/messages/:partitionId/:transactionId", queue_admin, Operation::configure},
      RouteRule{post, "/api/v1/dlq/:id/replay", queue_admin, Operation::push, {}, kGrows},
      RouteRule{post,
                "/api/v1/messages/:partitionId/:transactionId/retry",
                queue_admin,
                Operation::push,
                {},
                kGrows},

      RouteRule{get, "/api/v1/consumer-groups", read},
      RouteRule{get, "/api/v1/consumer-groups/lagging", read},
      RouteRule{get, "/api/v1/consumer-groups/:group", read},
      RouteRule{get, "/api/v1/resources/queues", read},
      RouteRule{get, "/api/v1/resources/queues/:queue", read},
      RouteRule{get, "/api/v1/resources/queues/:queue/depth", read},
      RouteRule{get, "/api/v1/resources/queues/:queue/sizes", read},
      RouteRule{get, "/api/v1/resources/partitions", read},
      RouteRule{get, "/api/v1/resources/namespaces", read},
      RouteRule{get, "/api/v1/resources/tasks", read},
      RouteRule{get, "/api/v1/resources/overview", read},
      RouteRule{get, "/api/v1/resources/summary", read},
      RouteRule{get, "/api/v1/resources/kv/namespaces", read, Operation::read, Feature::kv},
      RouteRule{post, "/api/v1/resources/kv/list", read, Operation::read, Feature::kv},
      RouteRule{get, "/api/v1/status/queues", read},
      RouteRule{get, "/api/v1/status/queues/:queue", read},
      RouteRule{get, "/api/v1/status/analytics", read},
      RouteRule{get, "/api/v1/analytics/queue-ops", read},
      RouteRule{get, "/api/v1/analytics/queue-lag", read},
      RouteRule{get, "/api/v1/analytics/throughput", read},
      RouteRule{get, "/api/v1/analytics/workload", read},
      RouteRule{get, "/api/v1/analytics/retention", read},
      RouteRule{get, "/api/v1/analytics/partition-liveness", read},
      RouteRule{get, "/api/v1/analytics/dlq-signatures", read},
      RouteRule{get, "/api/v1/messages", read},
      RouteRule{get, "/api/v1/messages/:partitionId/:transactionId", read},
      RouteRule{get, "/api/v1/dlq", read},
      RouteRule{get, "/api/v1/traces/names", read},
      RouteRule{get, "/api/v1/traces/by-name/:name", read},
      RouteRule{get, "/api/v1/traces/:partitionId/:transactionId", read},
      RouteRule{get, "/api/v1/lake", read},
      RouteRule{get, "/api/v1/lake/queues/:queue/windows", read},
      RouteRule{get, "/api/v1/lake/queues/:queue/columns", read},
      RouteRule{get, "/iceberg/v1/config", read},
      RouteRule{get, "/iceberg/v1/namespaces", read},
      RouteRule{get, "/iceberg/v1/namespaces/:namespace", read},
      RouteRule{head, "/iceberg/v1/namespaces/:namespace", read},
      RouteRule{get, "/iceberg/v1/namespaces/:namespace/tables", read},
      RouteRule{get, "/iceberg/v1/namespaces/:namespace/tables/:table", read},
      RouteRule{head, "/iceberg/v1/namespaces/:namespace/tables/:table", read},
      RouteRule{post, "/iceberg/v1/namespaces/:namespace/tables/:table/metrics", read},
      RouteRule{post, "/iceberg/v1/*path", read},
      RouteRule{del, "/iceberg/v1/*path", read},

      RouteRule{get, "/openapi.json", state_read},
      RouteRule{get, "/api/v1/kv/:ns/*key", state_read, Operation::read, Feature::kv},
      RouteRule{get, "/api/v1/timers/:queue", state_read, Operation::read, Feature::timers},
      RouteRule{get, "/api/v1/timers/:queue/*timerKey", state_read, Operation::read, Feature::timers},
      RouteRule{get, "/api/v1/ephemeral/queues", state_read, Operation::read, Feature::ephemeral},
      RouteRule{get, "/api/v1/ephemeral/queues/:queue/depth", state_read, Operation::read,
                Feature::ephemeral},

      RouteRule{post, "/api/v1/kv", state_write, Operation::txn, Feature::kv},
      RouteRule{put, "/api/v1/kv/:ns/*key", state_write, Operation::txn, Feature::kv, kGrows},
      RouteRule{del, "/api/v1/kv/:ns/*key", state_write, Operation::txn, Feature::kv},
      RouteRule{post, "/api/v1/locks", state_write, Operation::txn, Feature::kv},
      RouteRule{post, "/api/v1/timers", state_write, Operation::push, Feature::timers},
      RouteRule{del, "/api/v1/timers/:queue/*timerKey", state_write, Operation::txn, Feature::timers},
      RouteRule{post, "/api/v1/ephemeral/push", state_write, Operation::push, Feature::ephemeral, kGrows},
      RouteRule{get, "/api/v1/ephemeral/pop", state_write, Operation::delivery, Feature::ephemeral},
      RouteRule{post, "/api/v1/ephemeral/ack", state_write, Operation::delivery, Feature::ephemeral},
      RouteRule{post, "/api/v1/ephemeral/configure", state_write, Operation::configure, Feature::ephemeral},
      RouteRule{post, "/api/v1/ephemeral/reset", state_write, Operation::configure, Feature::ephemeral},
      RouteRule{del, "/api/v1/ephemeral/queue/:queue", state_write, Operation::configure, Feature::ephemeral},
      RouteRule{post, "/streams/v1/queries", state_write, Operation::configure, Feature::streams},
      RouteRule{post, "/streams/v1/state/get", state_write, Operation::read, Feature::streams},
      RouteRule{post, "/streams/v1/state/partitions", state_write, Operation::read, Feature::streams},
      RouteRule{post, "/streams/v1/claim", state_write, Operation::txn, Feature::streams},
      RouteRule{post, "/streams/v1/cycle", state_write, Operation::txn, Feature::streams},
      RouteRule{post, "/api/v1/traces", state_write, Operation::txn, Feature::traces},

      // These describe the node or name it.
      RouteRule{get, "/api/v1/status", operator_only},
      RouteRule{get, "/api/v1/status/buffers", operator_only},
      RouteRule{get, "/api/v1/analytics/system-metrics", operator_only},
      RouteRule{get, "/api/v1/analytics/worker-metrics", operator_only},
      RouteRule{get, "/api/v1/analytics/queue-parked-replicas", operator_only},
      RouteRule{get, "/api/v1/raft/status", operator_only},
      RouteRule{get, "/api/v1/raft/members", operator_only},

      RouteRule{get, "/api/v1/pop", blocked},
      RouteRule{post, "/api/v1/stats/refresh", blocked},
      RouteRule{post, "/api/v1/ephemeral/_adopt", blocked},
      RouteRule{post, "/api/v1/ephemeral/_leaving", blocked},
      RouteRule{get, "/api/v1/ephemeral/_ready", blocked},
      RouteRule{post, "/api/v1/resources/quota", blocked},
      RouteRule{del, "/api/v1/resources/tenant", blocked},
      RouteRule{get, "/api/v1/raft/liveness", blocked},
      RouteRule{get, "/api/v1/system/encryption-keys", blocked},
      RouteRule{post, "/api/v1/system/encryption-keys", blocked},
      RouteRule{get, "/api/v1/system/shared-state", blocked},
      RouteRule{post, "/api/v1/system/backups", blocked},
      RouteRule{get, "/api/v1/system/backups/:id/chunks/:number", blocked},
      RouteRule{del, "/api/v1/system/backups/:id", blocked},
      RouteRule{post, "/api/v1/system/kv", blocked},
      RouteRule{get, "/api/v1/system/kv-timers", blocked},
      RouteRule{post, "/api/v1/system/kv-timers", blocked},
      RouteRule{get, "/api/v1/system/ephemeral", blocked},
      RouteRule{post, "/api/v1/system/ephemeral", blocked},
      RouteRule{post, "/api/v1/system/quota", blocked},
      RouteRule{post, "/api/v1/system/quotas", blocked},
      RouteRule{get, "/api/v1/system/raft/membership", blocked},
      RouteRule{post, "/api/v1/system/raft/membership/learners", blocked},
      RouteRule{post, "/api/v1/system/raft/membership/promote", blocked},
      RouteRule{put, "/api/v1/system/raft/membership/voters", blocked},
      RouteRule{del, "/api/v1/system/raft/membership/members/:id", blocked},
  };
}
constexpr auto kRouteRules = make_route_rules();

bool key_permits(const ApiKey& key, RouteClass route_class) {
  const auto has = [&key](Scope scope) { return std::ranges::find(key.scopes, scope) != key.scopes.end(); };
  switch (route_class) {
    case RouteClass::produce:
      return has(Scope::produce);
    case RouteClass::consume:
      return has(Scope::consume);
    case RouteClass::queue_admin:
      return has(Scope::admin);
    case RouteClass::read:
      return has(Scope::read) || has(Scope::admin);
    case RouteClass::state_read:
      return true;
    case RouteClass::state_write:
      return has(Scope::produce) || has(Scope::consume);
    default:
      return false;
  }
}

bool role_permits(Role role, RouteClass route_class) {
  switch (route_class) {
    case RouteClass::produce:
      return role == Role::producer || role == Role::admin;
    case RouteClass::consume:
      return role == Role::consumer || role == Role::admin;
    case RouteClass::queue_admin:
      return role == Role::admin;
    case RouteClass::read:
    case RouteClass::state_read:
      return true;
    case RouteClass::state_write:
      return role != Role::viewer;
    default:
      return false;
  }
}

}  // namespace

std::span<const RouteRule> route_rules() {
  return kRouteRules;
}

const RouteRule* find_open_rule(http::Method method, std::string_view pattern) {
  const auto rule = std::ranges::find_if(
      kRouteRules, [&](const RouteRule& one) { return one.method == method && one.pattern == pattern; });
  return rule == kRouteRules.end() || rule->route_class == RouteClass::blocked ? nullptr : &*rule;
}

bool permits(const Caller& caller, RouteClass route_class) {
  if (caller.key) return key_permits(*caller.key, route_class);
  if (route_class == RouteClass::operator_only) return caller.session->is_operator;
  return role_permits(caller.role, route_class);
}

std::string_view requirement_of(RouteClass route_class) {
  switch (route_class) {
    case RouteClass::produce:
      return "this request needs the produce scope, or the producer or admin role";
    case RouteClass::consume:
      return "this request needs the consume scope, or the consumer or admin role";
    case RouteClass::queue_admin:
      return "this request needs the admin scope or role";
    case RouteClass::read:
      return "this request needs the read or admin scope";
    default:
      return "this request needs the produce or consume scope, or a role other than viewer";
  }
}

}  // namespace queen::proxy
