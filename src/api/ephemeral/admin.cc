// Ephemeral queues: configure, reset, delete, list and depth.
#include "api/common/request_policy.h"
#include "api/common/submit.h"
#include "api/ephemeral/ephemeral.h"
#include "api/queues/resources.h"
#include "ephemeral/cluster/router.h"
#include "json/writer.h"

namespace queen::api {
namespace {

using ephemeral::CallResult;
using ephemeral::Declaration;
using QueueAction = ephemeral::QueueCall::Action;

std::string_view tier_of(bool declared) {
  return declared ? "declared" : "implicit";
}

void write_options(JsonWriter& out, const Declaration& options) {
  out.name("options").open('{').name("maxBytes").number(options.max_bytes);
  out.name("maxLength").number(options.max_length).name("policy");
  out.text(options.policy == ephemeral::Policy::reject ? "reject" : "dropOldest");
  out.name("ttlSeconds").number(options.ttl_seconds).name("leaseSeconds").number(options.lease_seconds);
  out.name("retryLimit").number(options.retry_limit).name("windowBuffer").open('{');
  out.name("ms").number(options.window_ms).name("count").number(options.window_count);
  out.close('}').close('}');
}

// Loads a stored declaration into the engine, creating an empty queue if it is not in memory yet.
void load_declared_queue(const SharedContext& context, const ephemeral::QueueName& name,
                         const store::EphemeralRow& row) {
  // This cannot fail because no tenant limits are passed.
  static_cast<void>(context->ephemeral.declare(name, declaration_of(row), {}));
  // Do not recreate a queue that was deleted after its row was read.
  if (!context->broker.queries().state().ephemeral(name.tenant, name.queue)) context->ephemeral.remove(name);
}

}  // namespace

void change_ephemeral_queue(Context& context, ephemeral::QueueCall call, ephemeral::CallDone done) {
  if (context.ephemeral_router)
    return context.ephemeral_router->change_queue(std::move(call), std::move(done));
  // A single node has no other copy of a declaration to bring up to date.
  if (call.action == QueueAction::reload_declaration) return done({});
  done(execute_queue_call(context.ephemeral, call));
}

Declaration declaration_of(const store::EphemeralRow& row) {
  const auto policy = row.policy == store::EphemeralPolicy::reject ? ephemeral::Policy::reject
                                                                   : ephemeral::Policy::drop_oldest;
  return {row.max_bytes,     row.max_length,  policy,        row.ttl_seconds,
          row.lease_seconds, row.retry_limit, row.window_ms, row.window_count};
}

store::EphemeralRow row_of(const Declaration& declaration) {
  store::EphemeralRow row;
  row.max_bytes = declaration.max_bytes;
  row.max_length = declaration.max_length;
  row.policy = declaration.policy == ephemeral::Policy::reject ? store::EphemeralPolicy::reject
                                                               : store::EphemeralPolicy::drop_oldest;
  row.ttl_seconds = declaration.ttl_seconds;
  row.lease_seconds = declaration.lease_seconds;
  row.retry_limit = declaration.retry_limit;
  row.window_ms = declaration.window_ms;
  row.window_count = declaration.window_count;
  return row;
}

ephemeral::Engine::Lookup declared_in(broker::Broker& broker) {
  return [&broker](const ephemeral::QueueName& name) -> std::optional<Declaration> {
    const auto row = broker.queries().state().ephemeral(name.tenant, name.queue);
    if (!row) return std::nullopt;
    return declaration_of(*row);
  };
}

std::string render_ephemeral_declaration(std::string_view queue, const Declaration& declaration) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("queue").text(queue).name("tier").text(tier_of(true));
  write_options(out, declaration);
  out.close('}');
  return text;
}

std::string render_ephemeral_queues(const std::vector<ephemeral::QueueView>& queues, std::int64_t bytes) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("queues").open('[');
  for (const ephemeral::QueueView& queue : queues) {
    out.open('{').name("queue").text(queue.queue).name("tier").text(tier_of(queue.declared));
    out.name("depth").number(queue.depth).name("bytes").number(queue.bytes);
    out.name("partitions").number(queue.partitions).name("groups").number(queue.groups);
    out.name("drops").open('{').name("bounds").number(queue.drops.bounds);
    out.name("ttl").number(queue.drops.ttl).name("retry").number(queue.drops.retry).close('}');
    write_options(out, queue.options);
    out.close('}');
  }
  out.close(']').name("count").number(queues.size()).name("cellBytes").number(bytes).close('}');
  return text;
}

std::string render_ephemeral_depth(std::string_view queue, std::string_view group,
                                   const ephemeral::DepthView& depth) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("queue").text(queue).name("group").text(group);
  out.name("tier").text(tier_of(depth.declared)).name("pending").number(depth.pending);
  out.name("partitionsPending").number(depth.partitions_pending).name("bytes").number(depth.bytes);
  out.name("partitions").open('[');
  for (const auto& one : depth.partitions) {
    out.open('{').name("partition").text(one.name).name("pending").number(one.pending);
    out.name("bytes").number(one.bytes).close('}');
  }
  out.close(']').name("groups").open('[');
  for (const auto& one : depth.groups) {
    out.open('{').name("group").text(one.name).name("pending").number(one.pending);
    out.name("skipped").number(one.skipped).close('}');
  }
  out.close(']').close('}');
  return text;
}

void handle_ephemeral_configure(const SharedContext& context, Inbound inbound) {
  const auto parsed = parse_ephemeral_configure(inbound.request.body);
  if (!parsed) return inbound.reply->send(ephemeral_bad_request(parsed.error()));
  if (const auto denied = context->limiter.ephemeral(inbound.tenant, 0))
    return inbound.reply->send(ephemeral_denied(*denied));
  const bool declared =
      context->broker.queries().state().ephemeral(inbound.tenant, parsed->queue).has_value();
  if (!passes_policy(inbound, {.needs_storage = !declared})) return;
  const ephemeral::QueueName name{inbound.tenant, parsed->queue};
  if (!context->ephemeral.may_declare(name, ephemeral_max(context, inbound)))
    return inbound.reply->send(ephemeral_capacity_error(ephemeral::CapacityError::tenant_full));
  machine::Command command{std::move(inbound.tenant), make_uuid_v7(context->clock.wall_us(), context->random),
                           machine::EphemeralConfigureCommand{parsed->queue, row_of(parsed->declaration)}};
  submit_command<machine::EphemeralConfigureOutcome>(
      context, std::move(inbound.reply), context->settings.stmt_timeout_ms, std::move(command),
      [context, name](machine::Command configure, auto done) {
        context->broker.writes().submit(
            std::move(configure),
            [context, name, done = std::move(done)](broker::RequestResult<machine::Outcome> result) mutable {
              const auto* stored =
                  result ? std::get_if<machine::EphemeralConfigureOutcome>(&result->body) : nullptr;
              if (stored == nullptr) return done(std::move(result));
              // The row is committed, so load it even if the request has timed out.
              load_declared_queue(context, name, stored->row);
              // A node that misses this call finds the change when the queue is next used.
              change_ephemeral_queue(*context, {name, QueueAction::reload_declaration},
                                     [done = std::move(done), result = std::move(result)](
                                         const CallResult&) mutable { done(std::move(result)); });
            });
      },
      [name](const machine::EphemeralConfigureOutcome& outcome) {
        return json_response(201, render_ephemeral_declaration(name.queue, declaration_of(outcome.row)));
      },
      request_error_response);
}

void handle_ephemeral_reset(const SharedContext& context, Inbound inbound) {
  const auto queue = parse_ephemeral_reset(inbound.request.body);
  if (!queue) return inbound.reply->send(ephemeral_bad_request(queue.error()));
  if (const auto denied = context->limiter.ephemeral(inbound.tenant, 0))
    return inbound.reply->send(ephemeral_denied(*denied));
  change_ephemeral_queue(
      *context, {{inbound.tenant, *queue}, QueueAction::reset},
      [reply = std::move(inbound.reply), queue = *queue](const CallResult& result) {
        if (auto failure = ephemeral_failure(result)) return reply->send(*std::move(failure));
        std::string text;
        JsonWriter(text).open('{').name("queue").text(queue).name("dropped").number(result.count).close('}');
        reply->send(json_response(200, std::move(text)));
      });
}

void handle_ephemeral_delete(const SharedContext& context, Inbound inbound) {
  const ephemeral::QueueName name{inbound.tenant, inbound.request.params.at(0)};
  if (const auto error = ephemeral_name_error("queue", name.queue); !error.empty())
    return inbound.reply->send(ephemeral_bad_request(error));
  if (const auto denied = context->limiter.ephemeral(inbound.tenant, 0))
    return inbound.reply->send(ephemeral_denied(*denied));
  machine::Command command{std::move(inbound.tenant), make_uuid_v7(context->clock.wall_us(), context->random),
                           machine::EphemeralDeleteCommand{name.queue}};
  const auto removed = std::make_shared<CallResult>();
  submit_command<machine::EphemeralDeleteOutcome>(
      context, std::move(inbound.reply), context->settings.stmt_timeout_ms, std::move(command),
      [context, name, removed](machine::Command del, auto done) {
        context->broker.writes().submit(
            std::move(del), [context, name, removed,
                             done = std::move(done)](broker::RequestResult<machine::Outcome> result) mutable {
              if (outcome_error(result)) return done(std::move(result));
              change_ephemeral_queue(
                  *context, {name, QueueAction::remove},
                  [removed, done = std::move(done), result = std::move(result)](CallResult nodes) mutable {
                    *removed = std::move(nodes);
                    done(std::move(result));
                  });
            });
      },
      [name, removed](const machine::EphemeralDeleteOutcome& outcome) {
        if (auto failure = ephemeral_failure(*removed)) return *std::move(failure);
        std::string text;
        JsonWriter out(text);
        out.open('{').name("queue").text(name.queue);
        out.name("deleted").boolean(removed->count > 0 || outcome.declared);
        out.name("declared").boolean(outcome.declared).close('}');
        return json_response(200, std::move(text));
      },
      request_error_response);
}

void handle_ephemeral_queues(const SharedContext& context, Inbound inbound) {
  const bool own_only = policy_of(inbound.request) != nullptr;
  respond_on_admin_thread(
      context, std::move(inbound.reply), [context, own_only, tenant = std::move(inbound.tenant)] {
        for (const auto& [queue, row] : context->broker.queries().state().ephemerals(tenant))
          load_declared_queue(context, {tenant, queue}, row);
        const auto queues = context->ephemeral.queues(tenant);
        std::int64_t own_bytes = 0;
        for (const ephemeral::QueueView& queue : queues) own_bytes += queue.bytes;
        return json_response(
            200, render_ephemeral_queues(queues, own_only ? own_bytes : context->ephemeral.bytes()));
      });
}

void handle_ephemeral_depth(const SharedContext& context, Inbound inbound) {
  const ephemeral::QueueName name{inbound.tenant, inbound.request.params.at(0)};
  std::string group = inbound.request.query_value("group").value_or("");
  if (group.empty()) group = ephemeral::kSharedGroup;
  for (const auto& [what, text] :
       {std::pair<std::string_view, std::string_view>{"queue", name.queue}, {"group", group}})
    if (const auto error = ephemeral_name_error(what, text); !error.empty())
      return inbound.reply->send(ephemeral_bad_request(error));
  respond_on_admin_thread(context, std::move(inbound.reply), [context, name, group = std::move(group)] {
    auto depth = context->ephemeral.depth(name, group);
    if (!depth) {
      const auto row = context->broker.queries().state().ephemeral(name.tenant, name.queue);
      if (!row) return ephemeral_error(404, "ephemeral_queue_not_found", "ephemeral queue not found");
      load_declared_queue(context, name, *row);
      depth = context->ephemeral.depth(name, group);
    }
    if (!depth) return ephemeral_error(404, "ephemeral_queue_not_found", "ephemeral queue not found");
    return json_response(200, render_ephemeral_depth(name.queue, group, *depth));
  });
}

void handle_ephemeral_peer(const SharedContext&, Inbound inbound) {
  inbound.reply->send(ephemeral_error(403, "ephemeral_peer_only",
                                      "nodes call each other on the peer port, not on this route"));
}

}  // namespace queen::api
