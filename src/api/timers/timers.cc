// Handlers that schedule and cancel timers.
#include "api/timers/timers.h"

#include <algorithm>
#include <array>

#include "api/common/names.h"
#include "api/common/request_policy.h"
#include "api/common/submit.h"

namespace queen::api {
namespace {

using Status = machine::TimerOpOutcome::Status;

struct TimerErrorRow {
  std::string_view code;  // broker error code
  int status;
  std::string_view error, reason;
};
constexpr std::array kTimerErrorRows = {
    TimerErrorRow{"timeout", 503, "timers_unavailable", "timers_timeout"},
    TimerErrorRow{"outcome_unknown", 503, "timers_unavailable", "timers_retry"},
    TimerErrorRow{"retry", 503, "timers_unavailable", "timers_retry"},
    TimerErrorRow{"no_leader", 503, "timers_unavailable", "timers_no_leader"},
    // The broker returns bad_request for a parsed command only if it is too large.
    TimerErrorRow{"bad_request", 413, "payload_too_large", "too_large"},
    TimerErrorRow{"internal", 500, "timers_error", ""},
};

std::string_view name_of(Status status) {
  switch (status) {
    case Status::scheduled:
      return "scheduled";
    case Status::rescheduled:
      return "rescheduled";
    case Status::cancelled:
      return "cancelled";
    case Status::absent:
      return "absent";
  }
  return "";
}

// Returns true if a batch both schedules and cancels. Rejecting the schedules also rejects the cancels, so
// the client gets a hint to use the DELETE route.
bool is_mixed(const std::vector<TimerEcho>& echo) {
  const auto schedules = [](const TimerEcho& one) { return one.schedules; };
  return std::any_of(echo.begin(), echo.end(), schedules) &&
         !std::all_of(echo.begin(), echo.end(), schedules);
}
http::Response with_hint(http::Response response) {
  response.headers.emplace_back(
      "x-queen-timers-hint", "to cancel regardless of limits, use DELETE /api/v1/timers/{queue}/{timerKey}");
  return response;
}

// The state of a request in flight. It keeps the original operations for a possible encryption retry.
struct TimersJob {
  std::string tenant;
  machine::TimersCommand timers;
  TimerCharge charge;
  bool mixed = false;

  void on_error(const broker::RequestError& error) const {
    if (charge && had_no_effect(error)) charge->refund();
  }
};

machine::Command prepare(Context& context, const TimersJob& job, std::int64_t deadline_mono_us = 0) {
  const std::int64_t wall_us = context.clock.wall_us();
  machine::TimersCommand timers = job.timers;
  prepare_timers(timers, wall_us, context.random, context.encryptor_for(job.tenant));
  return {job.tenant, make_uuid_v7(wall_us, context.random), std::move(timers), deadline_mono_us};
}

// Submits the operations and responds with `render(outcome)`.
template <class Render>
void submit_timers(const SharedContext& context, std::unique_ptr<Reply> reply,
                   const std::shared_ptr<TimersJob>& job, Render render) {
  submit_command<machine::TimersOutcome>(
      context, std::move(reply), context->settings.default_timeout_ms, prepare(*context, *job),
      [context, job](machine::Command call, auto done) {
        const std::int64_t deadline = call.deadline_mono_us;
        submit_encrypting<machine::Outcome>(
            context, std::move(call),
            [&broker = context->broker](machine::Command prepared, auto then) {
              broker.writes().submit(std::move(prepared), std::move(then));
            },
            [context, job, deadline] { return prepare(*context, *job, deadline); }, std::move(done));
      },
      std::move(render),
      [job](const broker::RequestError& error) {
        job->on_error(error);
        http::Response response = timer_request_error_response(error);
        const bool full = error.code == "storage_full" || error.code == "memory_pressure";
        return job->mixed && full ? with_hint(std::move(response)) : response;
      });
}

}  // namespace

TimerLimits timer_limits(const SharedContext& context, const std::string& tenant) {
  const ApiSettings& settings = context->settings;
  return {settings.timers_ops_max, settings.timers_horizon_s, settings.timers_payload_bytes_max,
          context->broker.writes().options().entry_bytes_max, [context, tenant](std::string_view queue) {
            return context->broker.queries().state().encrypts(tenant, queue);
          }};
}

TimerLimits timer_limits(const SharedContext& context, const std::string& tenant, const Inbound& inbound) {
  TimerLimits limits = timer_limits(context, tenant);
  limits.raw_bytes_max = decompressed_limit(inbound.request, limits.raw_bytes_max);
  limits.reserve = [&reply = *inbound.reply](std::uint64_t bytes) { return reply.reserve_body(bytes); };
  return limits;
}

http::Response timer_error_response(const TimerError& error) {
  if (error.kind == TimerError::Kind::name || error.kind == TimerError::Kind::overloaded)
    return error_response(error.error, error.detail);
  http::Response response;
  response.status = error.status;
  JsonWriter out(response.body);
  out.open('{').name("error").text(error.error);
  if (!error.reason.empty()) out.name("reason").text(error.reason);
  if (!error.detail.empty()) out.name("detail").text(error.detail);
  out.close('}');
  if (error.status == 503) response.headers.emplace_back("Retry-After", "1");
  return response;
}

http::Response timer_request_error_response(const broker::RequestError& error) {
  for (const TimerErrorRow& row : kTimerErrorRows) {
    if (row.code != error.code) continue;
    return timer_error_response(
        {TimerError::Kind::value, row.status, std::string(row.error), std::string(row.reason), error.error});
  }
  return request_error_response(error);
}

void set_producer(machine::TimersCommand& command, const std::string& producer) {
  if (producer.empty()) return;
  for (machine::TimerOp& op : command.ops)
    if (op.kind == machine::TimerOp::Kind::schedule) op.producer_sub = producer;
}

std::vector<TimerEcho> echo_of(const machine::TimersCommand& command) {
  std::vector<TimerEcho> out;
  out.reserve(command.ops.size());
  for (const machine::TimerOp& op : command.ops)
    out.push_back({op.kind == machine::TimerOp::Kind::schedule, op.queue, op.key});
  return out;
}

void write_timer_result(JsonWriter& out, const TimerEcho& echo, const machine::TimerOpOutcome& outcome) {
  out.name("ok").boolean(outcome.status != Status::absent).name("status").text(name_of(outcome.status));
  out.name("queue").text(echo.queue).name("timerKey").text(echo.key).name("txn");
  // The id is empty only for a cancel that sent no `txn` and found no timer.
  if (outcome.transaction_id.empty()) {
    out.null();
  } else {
    out.text(outcome.transaction_id);
  }
  if (!echo.schedules) return;
  out.name("messageId").uuid(outcome.message_id).name("deliverAt").instant(outcome.deliver_at);
}

std::string render_timers(const std::vector<TimerEcho>& echo, const machine::TimersOutcome& outcome) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("results").open('[');
  for (std::size_t i = 0; i < outcome.ops.size(); ++i) {
    out.open('{');
    write_timer_result(out, echo[i], outcome.ops[i]);
    out.close('}');
  }
  out.close(']').close('}');
  return text;
}

tl::expected<TimerCharge, broker::Denied> charge_timers(broker::TenantLimiter& limiter,
                                                        const std::string& tenant,
                                                        const machine::TimersCommand& command,
                                                        Within within) {
  broker::UsageDelta adds;
  std::int64_t delay_us_max = 0;
  for (const machine::TimerOp& op : command.ops) {
    if (op.kind != machine::TimerOp::Kind::schedule) continue;
    ++adds.timers;
    delay_us_max = std::max(delay_us_max, op.delay_us);
  }
  if (adds.timers == 0) return nullptr;
  auto charge = within == Within::call ? limiter.timers(tenant, adds, delay_us_max)
                                       : limiter.timers_in_transaction(tenant, adds, delay_us_max);
  if (!charge) return tl::unexpected(std::move(charge).error());
  return std::make_shared<broker::TenantLimiter::Charge>(*std::move(charge));
}

void handle_timers(const SharedContext& context, Inbound inbound) {
  auto parsed =
      parse_timers(inbound.request.body, inbound.tenant, timer_limits(context, inbound.tenant, inbound));
  if (!parsed) return inbound.reply->send(timer_error_response(parsed.error()));
  if (parsed->ops.empty()) return inbound.reply->send(json_response(200, R"({"results":[]})"));
  if (!content_passes_policy(inbound, *parsed)) return;
  auto echo = echo_of(*parsed);
  const auto& principal = inbound.request.principal;
  if (principal && principal->push_only && !std::ranges::all_of(echo, &TimerEcho::schedules))
    return inbound.reply->send(
        timer_error_response({{}, 403, "Insufficient permissions", {}, "a cancel needs read-write access"}));
  set_producer(*parsed, producer_of(inbound.request));
  const bool mixed = is_mixed(echo);
  auto charge = charge_timers(context->limiter, inbound.tenant, *parsed, Within::call);
  if (!charge) {
    http::Response denied = denied_response(charge.error());
    return inbound.reply->send(mixed ? with_hint(std::move(denied)) : std::move(denied));
  }
  auto job = std::make_shared<TimersJob>(
      TimersJob{std::move(inbound.tenant), *std::move(parsed), *std::move(charge), mixed});
  submit_timers(context, std::move(inbound.reply), job,
                [echo = std::move(echo)](const machine::TimersOutcome& outcome) {
                  const auto scheduled = std::ranges::count_if(echo, &TimerEcho::schedules);
                  return with_items(json_response(200, render_timers(echo, outcome)),
                                    static_cast<std::size_t>(scheduled));
                });
}

// Cancels are exempt from quotas, rate limits and the operator switch.
void handle_timer_cancel(const SharedContext& context, Inbound inbound) {
  machine::TimerOp op;
  op.kind = machine::TimerOp::Kind::cancel;
  op.queue = inbound.request.params.at(0);
  op.key = inbound.request.params.at(1);
  op.transaction_id = inbound.request.query_value("txn").value_or("");
  if (auto error = check_timer_path(inbound.tenant, op.queue, op.key))
    return inbound.reply->send(timer_error_response(*error));
  if (!is_utf8(op.transaction_id) || op.transaction_id.size() > kTransactionIdBytesMax)
    return inbound.reply->send(
        timer_error_response({{}, 400, "timers_bad_request", "txn must be UTF-8", {}}));
  auto job = std::make_shared<TimersJob>();
  job->tenant = std::move(inbound.tenant);
  job->timers.ops.push_back(std::move(op));
  TimerEcho echo = echo_of(job->timers).front();
  submit_timers(context, std::move(inbound.reply), job,
                [echo = std::move(echo)](const machine::TimersOutcome& outcome) {
                  std::string text;
                  JsonWriter out(text);
                  out.open('{');
                  write_timer_result(out, echo, outcome.ops.at(0));
                  out.close('}');
                  return json_response(200, std::move(text));
                });
}

}  // namespace queen::api
