#include "api/common/encryption.h"

namespace queen::api {
namespace {

constexpr std::string_view kRequired = "encryption_required";

}  // namespace

bool requires_encryption(const broker::RequestResult<machine::Outcome>& answer) {
  if (!answer) return false;
  if (const auto* transaction = std::get_if<machine::TransactionOutcome>(&answer->body))
    return transaction->reason == kRequired;
  if (const auto* cycle = std::get_if<machine::StreamsCycleOutcome>(&answer->body))
    return cycle->reason == kRequired;
  return answer->code == kRequired;
}

bool requires_encryption(const broker::RequestResult<broker::PushResponse>& answer) {
  return !answer && answer.error().code == kRequired;
}

}  // namespace queen::api
