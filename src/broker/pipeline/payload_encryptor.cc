#include "broker/pipeline/payload_encryptor.h"

#include <utility>

namespace queen::broker {

bool PayloadEncryptor::wants(std::string_view queue) const {
  return cipher_ != nullptr && state_.encrypts(tenant_, queue);
}

std::optional<Bytes> PayloadEncryptor::seal(std::string_view payload) const {
  auto sealed = cipher_->seal(payload);
  if (sealed) return *std::move(sealed);
  if (!std::exchange(failed_, true))
    log_.with_target("encryption").error("seal_failed", {{"why", sealed.error().what}});
  return std::nullopt;
}

PreparedPayload PayloadEncryptor::prepare_for(std::string_view queue, Bytes payload) const {
  if (wants(queue))
    if (auto sealed = seal(payload)) return {*std::move(sealed), true};
  return {std::move(payload), false};
}

}  // namespace queen::broker
