// Fuzzes the decoders of the messages between nodes. An accepted message must encode to a stable form.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "broker/cluster/broker_message.h"
#include "replica/raft/peers/peer_message.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  const auto bytes = std::make_shared<const Bytes>(reinterpret_cast<const char*>(data), size);
  if (const auto message = replica::decode_peer_message(bytes)) {
    const auto encoded = std::make_shared<const Bytes>(replica::encode_peer_message(*message));
    const auto again = replica::decode_peer_message(encoded);
    INVARIANT(again && replica::encode_peer_message(*again) == *encoded, "{} bytes do not round-trip", size);
  }
  // An unknown error code is the only thing that changes.
  if (const auto message = broker::decode_broker_message(*bytes);
      message && !std::holds_alternative<broker::ForwardError>(*message))
    INVARIANT(broker::encode_broker_message(*message) == *bytes, "{} bytes do not round-trip", size);
  return 0;
}
