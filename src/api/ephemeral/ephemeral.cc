// Ephemeral queues: push, ack and the errors that all routes share.
#include "api/ephemeral/ephemeral.h"

#include "api/common/request_policy.h"
#include "broker/cluster_service.h"
#include "ephemeral/cluster/router.h"
#include "json/writer.h"

namespace queen::api {
namespace {

// No other node would look for messages on a node that is not part of the cluster.
std::optional<broker::RequestError> check_member(broker::Broker& broker) {
  if (broker.cluster() == nullptr || broker.cluster()->replication().leader().id.value != 0)
    return std::nullopt;
  replica::ClusterStatus status = broker.cluster()->replication().status();
  if (status.problem == replica::Problem::none) return std::nullopt;
  return broker::RequestError{"no_leader", std::move(status.problem_text)};
}

using ephemeral::CallResult;

// Uses the router on a cluster node, and otherwise calls the engine on this thread.
void start_push(Context& context, ephemeral::PushCall call, ephemeral::CallDone done) {
  if (context.ephemeral_router) return context.ephemeral_router->push(std::move(call), std::move(done));
  done(result_of(context.ephemeral.push(call.name, call.partition, std::move(call.payloads), call.max)));
}

}  // namespace

void start_ephemeral_ack(Context& context, const ephemeral::AckCall& call, ephemeral::CallDone done) {
  if (context.ephemeral_router) return context.ephemeral_router->ack(call, std::move(done));
  done(execute_ack(context.ephemeral, call));
}

std::string render_ephemeral_acks(const EphemeralAcks& acks,
                                  const std::vector<ephemeral::AckOutcome>& outcomes) {
  constexpr std::array kNames = {"acked", "redelivered", "stale", "unknown"};  // indexed by AckOutcome
  std::string text;
  JsonWriter out(text);
  out.open('{').name("results").open('[');
  for (std::size_t i = 0; i < outcomes.size(); ++i) {
    out.open('{').name("id").text(acks.acks[i].id).name("outcome");
    out.text(kNames[static_cast<std::size_t>(outcomes[i])]).close('}');
  }
  out.close(']').close('}');
  return text;
}

http::Response ephemeral_error(int status, std::string_view code, std::string_view text,
                               std::int64_t retry_after_s) {
  http::Response response;
  response.status = status;
  JsonWriter out(response.body);
  out.open('{').name("error").text(text).name("code").text(code).close('}');
  if (retry_after_s > 0) response.headers.emplace_back("Retry-After", std::to_string(retry_after_s));
  return response;
}

http::Response ephemeral_bad_request(std::string_view text) {
  return ephemeral_error(400, "ephemeral_bad_request", text);
}

http::Response ephemeral_denied(const broker::Denied& denied) {
  return ephemeral_error(status_of(denied), denied.error, denied.detail, denied.retry_after_s);
}

http::Response ephemeral_capacity_error(ephemeral::CapacityError reason) {
  switch (reason) {
    case ephemeral::CapacityError::queue_full:
      return ephemeral_error(429, "queue_full", "the queue is at its maxBytes or maxLength");
    case ephemeral::CapacityError::tenant_full:
      return ephemeral_error(403, "ephemeral_quota_exceeded",
                             "the tenant's ephemeral quota (maxQueues or maxBytes) is exhausted");
    default:
      return ephemeral_error(503, "ephemeral_unavailable",
                             "this node's ephemeral queue capacity is exhausted; retry later", 1);
  }
}

ephemeral::TenantQuota ephemeral_max(const SharedContext& context, const Inbound& inbound) {
  constexpr std::int64_t kSharesOfNode = 8;
  if (const auto row = context->limiter.quota(store::QuotaKind::ephemeral, inbound.tenant))
    return {row->max_bytes, row->max_queues};
  const RequestPolicy* policy = policy_of(inbound.request);
  if (policy == nullptr) return {};
  const auto at_least_one = [](std::int64_t limit) {
    return std::max<std::int64_t>(limit, 1);
  };  // 0 is unlimited
  return {.queues = policy->queues_max ? at_least_one(static_cast<std::int64_t>(*policy->queues_max)) : 0,
          .memory_bytes = at_least_one(context->settings.ephemeral.node_bytes_max / kSharesOfNode)};
}

void handle_ephemeral_push(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_ephemeral_push(inbound.request.body);
  if (!parsed) return inbound.reply->send(ephemeral_bad_request(parsed.error()));
  if (policy_of(inbound.request) != nullptr) {
    RequestSummary summary;
    for (const std::string& payload : parsed->payloads) summary.add_message(payload.size());
    if (!passes_policy(inbound, summary)) return;
  }
  if (auto error = check_member(context->broker)) return inbound.reply->send(request_error_response(*error));
  const auto count = static_cast<std::int64_t>(parsed->payloads.size());
  if (const auto denied = context->limiter.ephemeral(inbound.tenant, count))
    return inbound.reply->send(ephemeral_denied(*denied));
  const auto max = ephemeral_max(context, inbound);
  start_push(*context,
             {{inbound.tenant, std::move(parsed->queue)},
              std::move(parsed->partition),
              std::move(parsed->payloads),
              max},
             [reply = std::move(inbound.reply)](const CallResult& result) {
               if (auto failure = ephemeral_failure(result)) return reply->send(*std::move(failure));
               reply->send(with_items(json_response(201, fmt::format(R"({{"pushed":{}}})", result.count)),
                                      static_cast<std::size_t>(result.count)));
             });
}

void handle_ephemeral_ack(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_ephemeral_acks(inbound.request.body);
  if (!parsed) return inbound.reply->send(ephemeral_bad_request(parsed.error()));
  if (const auto denied = context->limiter.ephemeral(inbound.tenant, 0))
    return inbound.reply->send(ephemeral_denied(*denied));
  const ephemeral::AckCall call{{inbound.tenant, parsed->queue}, parsed->group, parsed->acks};
  start_ephemeral_ack(
      *context, call,
      [reply = std::move(inbound.reply), acks = *std::move(parsed)](const CallResult& result) {
        if (auto failure = ephemeral_failure(result)) return reply->send(*std::move(failure));
        reply->send(json_response(200, render_ephemeral_acks(acks, result.outcomes)));
      });
}

}  // namespace queen::api
