#include "broker/encryption_keys.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/invariant.h"
#include "broker/query/store_scan.h"
#include "crypto/payload_cipher.h"
#include "machine/model/key_flags.h"

namespace queen::broker {
namespace {

using machine::kKeyFlagPrefix;
using machine::kKeyInUse;
using machine::kKeyLost;

// The first data version whose builds read envelopes with a key id.
constexpr std::uint64_t kEnvelopeDataVersion = 8;

std::string flag_of_key(std::string_view key_id) {
  return std::string(kKeyFlagPrefix).append(key_id);
}

KeyState state_of_flag(const std::optional<Bytes>& value) {
  if (!value) return KeyState::retired;
  return *value == kKeyLost ? KeyState::lost : KeyState::in_use;
}

bool members_read_envelopes(const store::Store& store) {
  const auto store_lock = store.read_lock();
  const auto bytes = store.get(store::Keyspace::meta, store::kMetaClusterVersion);
  if (!bytes) return true;
  const auto version = store::decode_meta_u64(*bytes);
  return version && *version >= kEnvelopeDataVersion;
}

}  // namespace

RequestError key_missing_error(std::string_view key_id) {
  return {std::string(kKeyMissing),
          fmt::format("this node lacks the encryption key {}; add it to QUEEN_ENCRYPTION_KEY or "
                      "QUEEN_ENCRYPTION_OLD_KEYS, or, if it is lost for good, record that with POST "
                      "/api/v1/system/encryption-keys",
                      key_id)};
}

std::vector<EncryptionKeys::Key> EncryptionKeys::recorded() const {
  std::vector<Key> keys;
  each_row(state_.rows(), store::Keyspace::flags, Bytes(), [&](BytesView key, BytesView row) {
    const auto name = store::parse_flag_key(key);
    const auto value = store::decode_bytes_row(row);
    INVARIANT(name && value, "a flag does not decode");
    if (name->starts_with(kKeyFlagPrefix))
      keys.push_back({name->substr(kKeyFlagPrefix.size()), state_of_flag(*value)});
    return true;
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

void EncryptionKeys::activate(const Submit& submit, Uuid request_id, Callback<void> done) const {
  if (auto error = missing()) return done(tl::unexpected(*std::move(error)));
  if (active()) return done({});
  if (!members_read_envelopes(state_.rows()))
    return done(tl::unexpected(RequestError{
        "retry", fmt::format("encryption needs data version {}; upgrade every node of the cluster",
                             kEnvelopeDataVersion)}));
  // A leader of an older build stores this value as it is, and every build reads it as in use.
  machine::FlagCommand record{
      flag_of_key(cipher_->current_key_id()),
      fmt::format("{}{}", machine::kKeyInUseIfHeld, fmt::join(cipher_->key_ids(), " "))};
  submit({std::string(kDefaultTenant), request_id, std::move(record)},
         [done = std::move(done)](const RequestResult<machine::Outcome>& outcome) mutable {
           if (!outcome) return done(tl::unexpected(outcome.error()));
           if (outcome->code == machine::kKeyNotHeld)
             return done(tl::unexpected(key_missing_error(outcome->error)));
           if (!outcome->code.empty())
             return done(tl::unexpected(RequestError{outcome->code, outcome->error}));
           done({});
         });
}

machine::FlagCommand EncryptionKeys::set_state(std::string_view key_id, KeyState state) {
  machine::FlagCommand command{flag_of_key(key_id), std::nullopt};
  if (state != KeyState::retired) command.value = Bytes(state == KeyState::lost ? kKeyLost : kKeyInUse);
  return command;
}

}  // namespace queen::broker
