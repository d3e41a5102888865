// Fuzzes the encryption envelope parser. Accepted envelopes must round-trip, and only envelopes may
// decrypt.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "crypto/envelope.h"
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
  const crypto::Binding binding{crypto::Purpose::payload, "tenant"};
  const auto decrypted = cipher().decrypt(binding, bytes);
  INVARIANT(crypto::key_id_of(bytes) || !decrypted,
            "a text of {} bytes that is not an envelope was decrypted", size);
  if (const auto envelope = crypto::read_envelope(bytes)) {
    const auto again = crypto::read_envelope(crypto::write_envelope(*envelope));
    INVARIANT(again && again->key_id == envelope->key_id && again->data == envelope->data,
              "an envelope of {} bytes does not round-trip", size);
  }
  // Random input rarely names the key, so supply the id to reach the cipher.
  INVARIANT(!cipher().decrypt({crypto::Purpose::payload, "another"},
                              crypto::write_envelope({cipher().current_key_id(), Bytes(bytes)})),
            "{} forged bytes were decrypted", size);
  INVARIANT(cipher().decrypt(binding, cipher().encrypt(binding, bytes)) == bytes,
            "{} bytes do not round-trip", size);
  return 0;
}
