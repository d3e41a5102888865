// The replicated record of the encryption keys that a Raft group uses, with one flag per key id. A node
// encrypts only if its key is recorded and it holds every key in use. Once a key is recorded, a node with a
// wrong key therefore stores nothing that the others cannot read. See docs/guides/encryption.md.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "machine/model/commands.h"
#include "query/state/state_reads.h"

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::query {

// Returns the error encryption_key_missing, whose text has the key id and the remedy.
RequestError key_missing_error(std::string_view key_id);

enum class KeyState : std::uint8_t {
  in_use,
  retired,  // not recorded: nodes need not hold it, and a payload that still needs it is not delivered
  lost,     // a payload that needs it is delivered as a JSON string of its stored bytes
};

// Thread-safe. It reads the store, so the caller must not hold the store lock.
class EncryptionKeys {
 public:
  // The cipher and the store must outlive this object. `cipher` is null on a node without a key.
  EncryptionKeys(const crypto::PayloadCipher* cipher, const StateReads& state)
      : cipher_(cipher), state_(state) {}

  const crypto::PayloadCipher* cipher() const { return cipher_; }

  struct Key {
    std::string id;
    KeyState state;
  };
  // Returns the keys that are in use or lost, ordered by id.
  std::vector<Key> recorded() const;
  KeyState state_of(std::string_view key_id) const;
  // Returns the error for the first key in use that this node lacks.
  std::optional<RequestError> missing() const;

  // Returns true if this node may encrypt.
  bool active() const;
  // Returns the command that records this node's key as in use. Requires a cipher.
  machine::FlagCommand record_own_key() const;

  // Returns the command that sets the state of a key.
  static machine::FlagCommand set_state(std::string_view key_id, KeyState state);

 private:
  const crypto::PayloadCipher* cipher_;
  StateReads state_;
};

}  // namespace queen::query
