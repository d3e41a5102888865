// Handlers for KV batches and single keys.
#include "api/kv/kv.h"

#include "api/common/request_policy.h"
#include "api/kv/call.h"
#include "api/kv/fields.h"

namespace queen::api {
namespace {

using machine::KvKind;

// Submits an accepted request and renders its outcome.
template <class Render>
void submit_kv(const SharedContext& context, Inbound inbound, AcceptedKv accepted, Render render) {
  if (!content_passes_policy(inbound, accepted.command)) return accepted.charge->refund();
  auto pending = std::make_shared<Pending>(context->deadlines, std::move(inbound.reply));
  const KvCaller caller{std::move(inbound.tenant), context->deadline_us(context->settings.default_timeout_ms),
                        std::move(accepted.charge)};
  pending->set_deadline(caller.deadline_mono_us,
                        [pending] { pending->respond(kv_request_error_response(kv_timeout_error())); });
  run_kv(context, caller, std::move(accepted.command),
         [pending, render = std::move(render)](tl::expected<machine::KvOutcome, http::Response> outcome) {
           if (!pending->claim()) return;
           pending->send(outcome ? render(*outcome) : std::move(outcome).error());
         });
}

void handle_path(const SharedContext& context, Inbound inbound, KvKind kind) {
  http::Request& request = inbound.request;
  if (const auto error = check_no_query_string(request))
    return inbound.reply->send(kv_error_response(*error));
  const auto text = read_kv_path({kind, request.params.at(0), request.params.at(1)}, request.body);
  if (!text) return inbound.reply->send(kv_error_response(text.error()));
  auto accepted = accept_kv(context, inbound.tenant, *text, KvWriter::client);
  if (!accepted) return inbound.reply->send(kv_error_response(accepted.error()));
  auto echo = echo_of(accepted->command);
  submit_kv(context, std::move(inbound), *std::move(accepted),
            [echo = std::move(echo)](const machine::KvOutcome& outcome) {
              return kv_path_response(echo.at(0), outcome);
            });
}

void handle_batch(const SharedContext& context, Inbound inbound, KvWriter writer) {
  const auto text = read_kv_batch(inbound.request.body);
  if (!text) return inbound.reply->send(kv_error_response(text.error()));
  auto accepted = accept_kv(context, inbound.tenant, *text, writer);
  if (!accepted) return inbound.reply->send(kv_error_response(accepted.error()));
  if (accepted->command.ops.empty()) return inbound.reply->send(json_response(200, R"({"results":[]})"));
  auto echo = echo_of(accepted->command);
  submit_kv(context, std::move(inbound), *std::move(accepted),
            [echo = std::move(echo)](const machine::KvOutcome& outcome) {
              return json_response(200, render_kv(echo, outcome));
            });
}

}  // namespace

tl::expected<AcceptedKv, KvError> accept_kv(const SharedContext& context, const std::string& tenant,
                                            const RawKvRequest& text, KvWriter writer) {
  const ApiSettings& settings = context->settings;
  const KvLimits limits{settings.kv_ops_max, settings.kv_keys_max, settings.kv_value_bytes_max, true, writer};
  if (auto error = check_kv_limits(text, limits)) return tl::unexpected(*std::move(error));
  const KvCost cost = kv_cost(text);
  auto charge = context->limiter.kv(tenant, cost.writes, cost.adds);
  if (!charge) return tl::unexpected(kv_denied(charge.error()));
  auto command = parse_kv(text, tenant, limits);
  if (!command) {
    charge->refund();
    return tl::unexpected(std::move(command).error());
  }
  return AcceptedKv{*std::move(command), std::make_shared<broker::TenantLimiter::Charge>(*std::move(charge))};
}

void handle_kv(const SharedContext& context, Inbound inbound) {
  handle_batch(context, std::move(inbound), KvWriter::client);
}

void handle_system_kv(const SharedContext& context, Inbound inbound) {
  handle_batch(context, std::move(inbound), KvWriter::operator_route);
}

void handle_kv_get(const SharedContext& context, Inbound inbound) {
  handle_path(context, std::move(inbound), KvKind::get);
}

void handle_kv_put(const SharedContext& context, Inbound inbound) {
  handle_path(context, std::move(inbound), KvKind::put);
}

void handle_kv_delete(const SharedContext& context, Inbound inbound) {
  handle_path(context, std::move(inbound), KvKind::del);
}

}  // namespace queen::api
