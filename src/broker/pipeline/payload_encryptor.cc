#include "broker/pipeline/payload_encryptor.h"

#include "crypto/payload_cipher.h"

namespace queen::broker {

bool PayloadEncryptor::should_encrypt(std::string_view queue) const {
  return keys_.cipher() != nullptr && (all_queues_ || (state_.encrypts(tenant_, queue) && keys_.active()));
}

Bytes PayloadEncryptor::encrypt(std::string_view payload) const {
  return keys_.cipher()->encrypt({crypto::Purpose::payload, tenant_}, payload);
}

}  // namespace queen::broker
