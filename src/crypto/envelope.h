// Storage format of an encrypted payload:
// `{"encrypted":"<base64>","iv":"<base64 of 16 bytes>","authTag":"<base64 of 16 bytes>"}`.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>

#include "base/bytes.h"

namespace queen::crypto {

using EnvelopeIv = std::array<std::uint8_t, 16>;
using EnvelopeTag = std::array<std::uint8_t, 16>;

struct Envelope {
  Bytes ciphertext;
  EnvelopeIv iv{};
  EnvelopeTag tag{};
};

// Returns compact JSON with the members in the order above.
Bytes write_envelope(const Envelope& envelope);
// Accepts any JSON object in which the three members are valid, regardless of order or extra members. Returns
// nullopt otherwise, usually without parsing.
std::optional<Envelope> read_envelope(BytesView text);

}  // namespace queen::crypto
