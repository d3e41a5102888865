#include "api/detail/seal.h"

namespace queen::api {
namespace {

constexpr std::string_view kRequired = "encryption_required";

}  // namespace

bool asks_to_seal(const broker::Answer<machine::Outcome>& answer) {
  if (!answer) return false;
  if (const auto* transaction = std::get_if<machine::TransactionOutcome>(&answer->body))
    return transaction->reason == kRequired;
  if (const auto* cycle = std::get_if<machine::StreamsCycleOutcome>(&answer->body))
    return cycle->reason == kRequired;
  return answer->code == kRequired;
}

bool asks_to_seal(const broker::Answer<broker::PushAnswer>& answer) {
  return !answer && answer.error().code == kRequired;
}

}  // namespace queen::api
