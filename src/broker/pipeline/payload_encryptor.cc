#include "broker/pipeline/payload_encryptor.h"

#include <utility>

namespace queen::broker {

bool PayloadEncryptor::should_encrypt(std::string_view queue) const {
  return cipher_ != nullptr && state_.encrypts(tenant_, queue);
}

std::optional<Bytes> PayloadEncryptor::encrypt(std::string_view payload) const {
  auto envelope = cipher_->encrypt(payload);
  if (envelope) return *std::move(envelope);
  if (!std::exchange(failed_, true))
    log_.with_target("encryption").error("encrypt_failed", {{"reason", envelope.error().what}});
  return std::nullopt;
}

}  // namespace queen::broker
