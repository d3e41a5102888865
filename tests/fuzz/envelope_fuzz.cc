// Fuzzes the encryption envelope parser. Accepted envelopes must round-trip, and other input must not
// decrypt.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "crypto/payload_cipher.h"

namespace {

using namespace queen;

const crypto::PayloadCipher& cipher() {
  static const auto made = crypto::PayloadCipher::from_hex(std::string(64, '7'));
  return **made;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const BytesView bytes(reinterpret_cast<const char*>(data), size);
  const auto envelope = crypto::read_envelope(bytes);
  const auto decrypted = cipher().decrypt(bytes);
  INVARIANT(envelope || !decrypted, "a text of {} bytes that is not an envelope was decrypted", size);
  if (envelope) {
    const Bytes text = crypto::write_envelope(*envelope);
    const auto again = crypto::read_envelope(text);
    INVARIANT(again && again->ciphertext == envelope->ciphertext && again->iv == envelope->iv &&
                  again->tag == envelope->tag,
              "an envelope of {} bytes does not round-trip", size);
    // Leading whitespace selects the general parser, which must agree with the fast path.
    const auto spaced = crypto::read_envelope(" " + text);
    INVARIANT(spaced && spaced->ciphertext == envelope->ciphertext, "the two readers differ on {} bytes",
              size);
  }
  const auto encrypted = cipher().encrypt(bytes);
  INVARIANT(encrypted && cipher().decrypt(*encrypted) == bytes, "{} bytes do not round-trip", size);
  return 0;
}
