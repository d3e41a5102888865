#include "api/common/encryption.h"

namespace queen::api {
namespace {

constexpr std::string_view kRequired = "encryption_required";

}  // namespace

bool requires_encryption(const broker::RequestResult<machine::Outcome>& result) {
  if (!result) return false;
  if (const auto* transaction = std::get_if<machine::TransactionOutcome>(&result->body))
    return transaction->reason == kRequired;
  if (const auto* cycle = std::get_if<machine::StreamsCycleOutcome>(&result->body))
    return cycle->reason == kRequired;
  return result->code == kRequired;
}

bool requires_encryption(const broker::RequestResult<broker::PushResponse>& result) {
  return !result && result.error().code == kRequired;
}

void activate_key(const SharedContext& context, broker::Callback<void> done) {
  context->broker.queries().post([context, done = std::move(done)]() mutable {
    const broker::Submit submit = [&context](machine::Command command,
                                             broker::Callback<machine::Outcome> then) {
      command.deadline_mono_us = context->deadline_us(context->settings.default_timeout_ms);
      context->broker.writes().submit(std::move(command), std::move(then));
    };
    context->encryption_keys().activate(
        submit, make_uuid_v7(context->clock.wall_us(), context->random),
        [context, done = std::move(done)](broker::RequestResult<void> result) mutable {
          context->broker.queries().post(
              [done = std::move(done), result = std::move(result)]() mutable { done(std::move(result)); });
        });
  });
}

}  // namespace queen::api
