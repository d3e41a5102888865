// Submits KV commands and validates their outcomes.
#include "api/kv/call.h"

#include <algorithm>

#include "api/common/submit.h"
#include "machine/model/commands.h"

namespace queen::api {
namespace {

using RequestResult = tl::expected<machine::KvOutcome, http::Response>;

http::Response kv_internal_error(std::string_view reason, std::string detail) {
  return kv_error_response({500, "kv_error", std::string(reason), std::move(detail)});
}

bool wrote_nothing(const RequestResult& outcome) {
  const auto applied = [](const machine::KvOpOutcome& op) { return op.applied; };
  return outcome &&
         (outcome->failed_index || std::none_of(outcome->ops.begin(), outcome->ops.end(), applied));
}

RequestResult to_kv_result(broker::RequestResult<machine::Outcome> result, std::size_t operations) {
  if (const auto error = outcome_error(result)) return tl::unexpected(kv_request_error_response(*error));
  auto* outcome = std::get_if<machine::KvOutcome>(&result->body);
  if (outcome == nullptr)
    return tl::unexpected(
        kv_internal_error("kv_result_missing", "the broker returned an unexpected outcome type"));
  if (outcome->failed_index) return std::move(*outcome);
  if (outcome->ops.size() < operations)
    return tl::unexpected(
        kv_internal_error("kv_result_missing", "the broker returned fewer results than operations"));
  if (outcome->ops.size() > operations)
    return tl::unexpected(
        kv_internal_error("kv_result_misaligned", "the broker returned more results than operations"));
  return std::move(*outcome);
}

}  // namespace

broker::RequestError kv_timeout_error() {
  return {"timeout", "the deadline passed; the call may still take effect"};
}

void run_kv(const SharedContext& context, const KvCaller& caller, machine::KvCommand body,
            UniqueFunction<void(RequestResult)> done) {
  const std::size_t operations = body.ops.size();
  machine::Command command{caller.tenant, make_uuid_v7(context->clock.wall_us(), context->random),
                           std::move(body)};
  command.deadline_mono_us = caller.deadline_mono_us;
  if (machine::estimated_bytes(command) > context->broker.writes().options().entry_bytes_max) {
    if (caller.charge) caller.charge->refund();
    return done(tl::unexpected(kv_request_error_response(
        {"too_large", "the request exceeds QUEEN_RAFT_ENTRY_MAX_BYTES; split it"})));
  }
  context->broker.writes().submit(
      std::move(command), [operations, charge = caller.charge,
                           done = std::move(done)](broker::RequestResult<machine::Outcome> result) mutable {
        const auto error = outcome_error(result);
        RequestResult outcome = to_kv_result(std::move(result), operations);
        if (charge && (error ? had_no_effect(*error) : wrote_nothing(outcome))) charge->refund();
        done(std::move(outcome));
      });
}

}  // namespace queen::api
