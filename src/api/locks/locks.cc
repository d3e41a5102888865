// The lock handler. It issues one batched read and one batched write, then retries operations that lost a
// race.
#include "api/locks/locks.h"

#include <algorithm>

#include "api/common/request_policy.h"
#include "api/kv/call.h"

namespace queen::api {
namespace {

struct LocksJob {
  SharedContext context;
  KvCaller caller;
  std::vector<broker::LockStep> steps;
  std::shared_ptr<Pending> pending;  // shared with its deadline
  std::shared_ptr<broker::TenantLimiter::Charge> charge;
};

std::vector<std::size_t> steps_that_want(const LocksJob& job, broker::LockStep::Phase wants) {
  std::vector<std::size_t> out;
  for (std::size_t i = 0; i < job.steps.size(); ++i)
    if (job.steps[i].phase() == wants) out.push_back(i);
  return out;
}

std::string_view name_of(broker::LockKind kind) {
  switch (kind) {
    case broker::LockKind::acquire:
      return "acquire";
    case broker::LockKind::renew:
      return "renew";
    case broker::LockKind::release:
      return "release";
    case broker::LockKind::get:
      return "get";
  }
  return "";
}

void write_guard(JsonWriter& out, const broker::LockStep& step) {
  const broker::LockResult& result = step.result();
  out.name("guard").open('{').name("op").text("check").name("ns").text(broker::kLocksNamespace);
  out.name("key")
      .text(step.key(result.slot))
      .name("expect")
      .number(result.token)
      .name("required")
      .boolean(true)
      .close('}');
}

void write_holders(JsonWriter& out, const broker::LockStep& step) {
  const broker::LockResult& result = step.result();
  out.name("holders").open('[');
  for (const broker::LockPermit& holder : result.holders) {
    out.open('{').name("slot").number(holder.slot);
    out.name("owner").text_or_null(holder.owner);
    if (step.op().kind == broker::LockKind::get) {
      out.name("token").number(holder.token).name("since").text(iso_trimmed_offset(holder.since));
      out.name("expiresAt");
      if (holder.expires_at) {
        out.text(iso_trimmed_offset(*holder.expires_at));
      } else {
        out.null();
      }
      out.name("renewedAt").text(iso_trimmed_offset(holder.renewed_at));
    }
    out.close('}');
  }
  out.close(']');
}

void write_lock_result(JsonWriter& out, const broker::LockStep& step) {
  const broker::LockResult& result = step.result();
  out.name("op").text(name_of(step.op().kind)).name("name").text(step.op().name);
  switch (step.op().kind) {
    case broker::LockKind::acquire:
      out.name("acquired").boolean(result.success);
      if (!result.success) {
        out.name("reason").text(result.reason);
        return write_holders(out, step);
      }
      out.name("slot").number(result.slot).name("token").number(result.token);
      out.name("owner").text_or_null(step.op().owner);
      write_guard(out, step);
      if (result.already) out.name("already").boolean(true);
      return;
    case broker::LockKind::renew:
    case broker::LockKind::release:
      out.name(step.op().kind == broker::LockKind::renew ? "renewed" : "released").boolean(result.success);
      if (!result.success) {
        out.name("reason").text(result.reason).name("slot").number(result.slot);
        return write_holders(out, step);
      }
      out.name("slot").number(result.slot);
      if (step.op().kind == broker::LockKind::release) return;
      out.name("token").number(result.token);
      return write_guard(out, step);
    case broker::LockKind::get:
      out.name("held").boolean(!result.holders.empty());
      return write_holders(out, step);
  }
}

std::string render(const LocksJob& job) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("results").open('[');
  for (std::size_t i = 0; i < job.steps.size(); ++i) {
    out.open('{').name("index").number(i);
    write_lock_result(out, job.steps[i]);
    out.close('}');
  }
  out.close(']').close('}');
  return text;
}

// Submits the next KV batch, or responds if all steps are done. Reads go first so that writes share a batch.
void advance(const std::shared_ptr<LocksJob>& job) {
  auto indexes = steps_that_want(*job, broker::LockStep::Phase::read);
  if (indexes.empty()) indexes = steps_that_want(*job, broker::LockStep::Phase::write);
  if (indexes.empty()) {
    const auto added = [](const broker::LockStep& step) { return step.added_row(); };
    if (std::none_of(job->steps.begin(), job->steps.end(), added)) job->charge->refund();
    job->pending->respond(json_response(200, render(*job)));
    return;
  }
  machine::KvCommand command;
  for (const std::size_t i : indexes) command.ops.push_back(job->steps[i].next_op(job->context->random));
  run_kv(job->context, job->caller, std::move(command),
         [job, indexes = std::move(indexes)](tl::expected<machine::KvOutcome, http::Response> outcome) {
           if (!outcome) {
             job->pending->respond(std::move(outcome).error());
             return;
           }
           for (std::size_t i = 0; i < indexes.size(); ++i)
             job->steps[indexes[i]].on_outcome(outcome->ops[i]);
           advance(job);
         });
}

}  // namespace

void handle_locks(const SharedContext& context, Inbound inbound) {
  auto operations = parse_locks(inbound.request.body);
  if (!operations) return inbound.reply->send(kv_error_response(operations.error()));
  const auto acquires = std::count_if(operations->begin(), operations->end(), [](const broker::LockOp& op) {
    return op.kind == broker::LockKind::acquire;
  });
  const bool writes = std::any_of(operations->begin(), operations->end(),
                                  [](const broker::LockOp& op) { return op.kind != broker::LockKind::get; });
  if (!passes_policy(inbound, {.needs_storage = acquires > 0})) return;
  auto charge = context->limiter.kv(inbound.tenant, writes, {.rows = acquires});
  if (!charge) return inbound.reply->send(kv_error_response(kv_denied(charge.error())));
  auto pending = std::make_shared<Pending>(context->deadlines, std::move(inbound.reply));
  auto job = std::make_shared<LocksJob>(
      LocksJob{context,
               {std::move(inbound.tenant), context->deadline_us(context->settings.default_timeout_ms)},
               {},
               pending,
               std::make_shared<broker::TenantLimiter::Charge>(*std::move(charge))});
  for (broker::LockOp& op : *operations) job->steps.emplace_back(std::move(op));
  pending->set_deadline(job->caller.deadline_mono_us,
                        [pending] { pending->respond(kv_request_error_response(kv_timeout_error())); });
  advance(job);
}

}  // namespace queen::api
