// Ephemeral queues: push, pop and ack.
#include "api/ephemeral/ephemeral.h"

#include <atomic>

#include "api/common/memory_pressure.h"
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
using ephemeral::Message;

// The state of a pop in flight.
struct Job {
  std::unique_ptr<Reply> reply;
  ephemeral::QueueName name;
  std::string group;
  bool commit = false;
  std::atomic<ephemeral::Engine::PopId> id = 0;  // 0 until start_pop() returns
  std::atomic<bool> gone = false;
};

// The next four functions use the router on a cluster node, and otherwise call the engine on this thread.
void start_push(Context& context, ephemeral::PushCall call, ephemeral::CallDone done) {
  if (context.ephemeral_router) return context.ephemeral_router->push(std::move(call), std::move(done));
  done(result_of(context.ephemeral.push(call.name, call.partition, std::move(call.payloads), call.max)));
}

std::uint64_t start_pop(Context& context, ephemeral::PopRequest request, const ephemeral::TenantQuota& max,
                        ephemeral::CallDone done) {
  if (!context.ephemeral_router) {
    return context.ephemeral.pop(std::move(request), max,
                                 [done = std::move(done)](ephemeral::PopResult result) mutable {
                                   done(result_of(std::move(result)));
                                 });
  }
  const auto declared = request.wait_until_us ? declared_in(context.broker)(request.name) : std::nullopt;
  const std::int64_t window_us = effective(declared, context.settings.ephemeral).window_ms * 1000;
  return context.ephemeral_router->pop(std::move(request), window_us, max, std::move(done));
}

void cancel_pop(Context& context, std::uint64_t id) {
  if (context.ephemeral_router) return context.ephemeral_router->cancel_pop(id);
  context.ephemeral.cancel_pop(id);
}

void start_ack(Context& context, const ephemeral::AckCall& call, ephemeral::CallDone done) {
  if (context.ephemeral_router) return context.ephemeral_router->ack(call, std::move(done));
  done(execute_ack(context.ephemeral, call));
}

// Makes undelivered messages available again without counting a delivery attempt.
void release_messages(const SharedContext& context, const ephemeral::QueueName& name,
                      const std::string& group, const std::vector<std::string>& ids) {
  if (ids.empty()) return;
  ephemeral::AckCall call{name, group, {}};
  for (const std::string& id : ids) call.acks.push_back({id, ephemeral::Status::retry});
  start_ack(*context, call, [](const CallResult&) {});
}

std::vector<std::string> ids_of(const std::vector<Message>& messages) {
  std::vector<std::string> out;
  out.reserve(messages.size());
  for (const Message& message : messages) out.push_back(message.id);
  return out;
}

// An upper estimate, unless names need escaping.
std::size_t rendered_bytes(std::string_view queue, const std::vector<Message>& messages) {
  constexpr std::size_t kMessageBytes = 96;
  std::size_t bytes = 64 + queue.size();
  for (const Message& message : messages)
    bytes += kMessageBytes + message.payload->size() + 2 * message.partition.size();
  return bytes;
}

http::Response response_budget_error() {
  return request_error_response({"memory_pressure", ResponseBudget::kExhausted});
}

void finish_pop(const SharedContext& context, const std::shared_ptr<Job>& job, CallResult result) {
  constexpr std::int64_t kBudgetPollUs = 20'000;
  if (auto failure = ephemeral_failure(result)) return job->reply->send(*std::move(failure));
  std::vector<Message>& messages = result.messages;
  const bool gone = job->gone || job->reply->client_gone();
  ResponseBudget& budget = *context->settings.responses;
  const std::size_t bytes = rendered_bytes(job->name.queue, messages);
  const bool admitted = budget.admits(bytes);
  // Committed messages cannot be released, so they wait, unless the node is about to run out of memory.
  if (job->commit && !admitted && !gone) {
    if (const auto pressure = check_memory_for(*context, bytes))
      return job->reply->send(
          request_error_response({"outcome_unknown", "the messages were dropped: " + pressure->error}));
    context->timers.post_after(kBudgetPollUs, [context, job, held = std::move(result)]() mutable {
      finish_pop(context, job, std::move(held));
    });
    return;
  }
  std::vector<std::string> leased = job->commit ? std::vector<std::string>() : ids_of(messages);
  if (!admitted || (gone && !job->commit)) {
    release_messages(context, job->name, job->group, leased);
    return job->reply->send(gone ? json_response(200, render_ephemeral_messages(job->name.queue, {}))
                                 : response_budget_error());
  }
  auto undelivered = std::make_shared<http::Undelivered>(
      [context, name = job->name, group = job->group, ids = std::move(leased),
       charge = budget.charge(bytes)] { release_messages(context, name, group, ids); });
  http::Response response = json_response(200, render_ephemeral_messages(job->name.queue, messages));
  response.items = messages.size();
  response.undelivered = std::move(undelivered);
  job->reply->send(std::move(response));
}

}  // namespace

std::string render_ephemeral_messages(std::string_view queue, const std::vector<Message>& messages) {
  std::string text;
  text.reserve(rendered_bytes(queue, messages));
  JsonWriter out(text);
  out.open('{').name("queue").text(queue).name("messages").open('[');
  for (const Message& message : messages) {
    out.open('{').name("id").text(message.id).name("partition").text(message.partition);
    out.name("attempts").number(message.attempts).name("payload").raw(*message.payload).close('}');
  }
  out.close(']').close('}');
  return text;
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

void handle_ephemeral_pop(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_ephemeral_pop(
      Query([&request = inbound.request](std::string_view name) { return request.query_value(name); }),
      context->settings);
  if (!parsed) return inbound.reply->send(ephemeral_bad_request(parsed.error()));
  if (!passes_policy(inbound, {.waits = parsed->wait})) return;
  if (const auto denied = context->limiter.ephemeral(inbound.tenant, 0))
    return inbound.reply->send(ephemeral_denied(*denied));
  // Bounds the committed messages that wait in finish_pop().
  if (parsed->request.commit && context->settings.responses->large_bytes_left() == 0)
    return inbound.reply->send(response_budget_error());
  const auto max = ephemeral_max(context, inbound);
  ephemeral::PopRequest request = std::move(parsed->request);
  request.name.tenant = std::move(inbound.tenant);
  if (parsed->wait) request.wait_until_us = context->timers.clock().mono_us() + parsed->timeout_ms * 1000;
  auto job = std::make_shared<Job>();
  job->reply = std::move(inbound.reply);
  job->name = request.name;
  job->group = request.group;
  job->commit = request.commit;
  // The client may disconnect before the pop has an id. The check after pop() covers that case.
  job->reply->on_disconnect([context, weak = std::weak_ptr(job)] {
    const auto left = weak.lock();
    if (!left) return;
    left->gone = true;
    if (const auto id = left->id.load(); id != 0) cancel_pop(*context, id);
  });
  job->id = start_pop(*context, std::move(request), max,
                      [context, job](CallResult result) { finish_pop(context, job, std::move(result)); });
  if (job->gone && job->id != 0) cancel_pop(*context, job->id);
}

void handle_ephemeral_ack(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_ephemeral_acks(inbound.request.body);
  if (!parsed) return inbound.reply->send(ephemeral_bad_request(parsed.error()));
  if (const auto denied = context->limiter.ephemeral(inbound.tenant, 0))
    return inbound.reply->send(ephemeral_denied(*denied));
  const ephemeral::AckCall call{{inbound.tenant, parsed->queue}, parsed->group, parsed->acks};
  start_ack(*context, call,
            [reply = std::move(inbound.reply), acks = *std::move(parsed)](const CallResult& result) {
              if (auto failure = ephemeral_failure(result)) return reply->send(*std::move(failure));
              reply->send(json_response(200, render_ephemeral_acks(acks, result.outcomes)));
            });
}

}  // namespace queen::api
