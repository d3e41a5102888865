// Fuzzes the entry decoder. Accepted input must re-encode to the same bytes.
#include <cstddef>
#include <cstdint>

#include "base/hash.h"
#include "base/invariant.h"
#include "machine/model/effects.h"

namespace {

using namespace queen;

// Omits the frame and data version: the encoder writes the lowest version, but higher ones decode.
Bytes body_without_version(BytesView entry) {
  constexpr std::size_t kFrame = 12, kFormat = 2, kDataVersion = 4;
  return Bytes(entry.substr(kFrame, kFormat)).append(entry.substr(kFrame + kFormat + kDataVersion));
}

void check_round_trip(BytesView bytes) {
  const auto appends = machine::appends_of(bytes);
  const auto entry = machine::decode_entry(bytes);
  if (!entry) return;
  INVARIANT(appends.has_value(), "an entry decodes and its appends do not: {}", appends.error().what);
  INVARIANT(body_without_version(machine::encode_entry(*entry)) == body_without_version(bytes),
            "an entry of {} bytes does not round-trip", bytes.size());
  INVARIANT(machine::entry_digest(*entry).size() == 16, "a digest is not 16 digits");
  ignore(machine::validate_entry(*entry), "validation only has to terminate");
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const BytesView input(reinterpret_cast<const char*>(data), size);
  check_round_trip(input);
  // Also try the input inside a valid frame, because the fuzzer cannot guess checksums.
  Bytes framed;
  append_le(framed, static_cast<std::uint32_t>(size));
  append_le(framed, xxh3_64(input));
  framed.append(input);
  check_round_trip(framed);
  return 0;
}
