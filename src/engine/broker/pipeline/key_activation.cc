#include "broker/pipeline/key_activation.h"

namespace queen::broker {

Task<RequestResult<void>> activate_key(const query::EncryptionKeys& keys, Submit submit, Uuid request_id) {
  if (auto error = keys.missing()) co_return *std::move(error);
  if (keys.active()) co_return {};

  machine::Command command{std::string(kDefaultTenant), request_id, keys.record_own_key()};
  const auto outcome = co_await submit(std::move(command));
  if (outcome && outcome->code == ErrorCode::encryption_key_missing)
    co_return query::key_missing_error(outcome->error);
  if (auto failure = failure_of(outcome)) co_return *std::move(failure);
  co_return {};
}

}  // namespace queen::broker
