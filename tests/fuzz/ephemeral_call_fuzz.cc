// Fuzzes the decoders of the calls and results of ephemeral queues. MessagePack has several encodings of a
// value, so only the second encoding must equal the first.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "ephemeral/cluster/calls.h"

namespace {

void check_round_trip(queen::BytesView input, auto decode, auto encode) {
  const auto first = decode(input);
  if (!first) return;
  const queen::Bytes encoded = encode(first->sender, first->body);
  const auto second = decode(encoded);
  INVARIANT(second.has_value(), "the decoder rejects what the encoder wrote");
  INVARIANT(encode(second->sender, second->body) == encoded, "a value changes when it is decoded");
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen::ephemeral;
  const queen::BytesView input(reinterpret_cast<const char*>(data), size);
  check_round_trip(input, decode_call, encode_call);
  check_round_trip(input, decode_result, encode_result);
  return 0;
}
