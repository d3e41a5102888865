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

}  // namespace queen::api
