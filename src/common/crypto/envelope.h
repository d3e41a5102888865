// The stored form of ciphertext, which is a JSON text: docs/formats/encryption.md. Any client can send bytes
// of this form, so they never decide whether a payload is encrypted; the flag stored beside it does.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"

namespace queen::crypto {

inline constexpr std::size_t kKeyIdDigits = 8;

// `{"keyId":"<8 hex digits>","data":"<base64>"}`
struct Envelope {
  std::string key_id;
  Bytes data;  // nonce, ciphertext and tag
};
Bytes write_envelope(const Envelope& envelope);
// Accepts only the exact layout that write_envelope() produces.
std::optional<Envelope> read_envelope(BytesView text);

// Returns true for 8 lowercase hex digits.
bool is_key_id(std::string_view text);
// Returns the id of the key that decrypts `text`, or nullopt if `text` is not an envelope.
std::optional<std::string> key_id_of(BytesView text);

}  // namespace queen::crypto
