#include "query/state/encryption_keys.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/invariant.h"
#include "crypto/payload_cipher.h"
#include "machine/commands/admin.h"
#include "query/store_scan.h"

namespace queen::query {
namespace {

using machine::kKeyFlagPrefix;
using machine::kKeyInUse;
using machine::kKeyLost;

std::string flag_of_key(std::string_view key_id) {
  return std::string(kKeyFlagPrefix).append(key_id);
}

KeyState state_of_flag(const std::optional<Bytes>& value) {
  if (!value) return KeyState::retired;
  return *value == kKeyLost ? KeyState::lost : KeyState::in_use;
}

}  // namespace

RequestError key_missing_error(std::string_view key_id) {
  return {ErrorCode::encryption_key_missing,
          fmt::format("this node lacks the encryption key {}; add it to QUEEN_ENCRYPTION_KEY or "
                      "QUEEN_ENCRYPTION_OLD_KEYS, or, if it is lost for good, record that with POST "
                      "/api/v1/system/encryption-keys",
                      key_id)};
}

std::vector<EncryptionKeys::Key> EncryptionKeys::recorded() const {
  std::vector<Key> keys;
  each_row(state_.rows(), store::kFlags, {}, [&](const store::FlagKey& key, const Bytes& value) {
    if (key.name.starts_with(kKeyFlagPrefix))
      keys.push_back({key.name.substr(kKeyFlagPrefix.size()), state_of_flag(value)});
  });
  return keys;
}

KeyState EncryptionKeys::state_of(std::string_view key_id) const {
  return state_of_flag(state_.flag(flag_of_key(key_id)));
}

std::optional<RequestError> EncryptionKeys::missing() const {
  for (const Key& key : recorded()) {
    if (key.state == KeyState::in_use && (cipher_ == nullptr || !cipher_->holds(key.id)))
      return key_missing_error(key.id);
  }
  return std::nullopt;
}

bool EncryptionKeys::active() const {
  return cipher_ != nullptr && state_of(cipher_->current_key_id()) == KeyState::in_use && !missing();
}

machine::FlagCommand EncryptionKeys::record_own_key() const {
  return {flag_of_key(cipher_->current_key_id()),
          fmt::format("{}{}", machine::kKeyInUseIfHeld, fmt::join(cipher_->key_ids(), " "))};
}

machine::FlagCommand EncryptionKeys::set_state(std::string_view key_id, KeyState state) {
  machine::FlagCommand command{flag_of_key(key_id), std::nullopt};
  if (state != KeyState::retired) command.value = Bytes(state == KeyState::lost ? kKeyLost : kKeyInUse);
  return command;
}

}  // namespace queen::query
