// Fuzzes the decoders of relayed HTTP messages, and relays that get forged messages between real ones.
#include "api/relayed.h"
#include "placement/relay_link.h"
#include "support/relay_nodes.h"
#include "wire/binary.h"

namespace queen::placement {
namespace {

// Most of a trailer is made valid, because the fuzzer could not guess the number of a call.
Bytes forged_message(ByteReader& in) {
  const auto next = [&in] { return in.le<std::uint8_t>(); };
  const auto call = [&] { return (SeededRandom(1).next() >> 1) + next() % 8U; };
  Bytes message;
  for (int ids = next() % 3; ids > 0; --ids) append_le(message, call());
  wire::append_binary(
      message, RelayTrailer{RelayTrailer::Kind{next()}, call(), next(), next(), call(), 7, next(), next()});
  return message;
}

void fuzz_relays(ByteReader in) {
  RelayNodes all;
  for (int steps = 0; steps < 64 && in.left() > 0; ++steps) {
    const unsigned step = in.le<std::uint8_t>(), action = step / 8 % 8;
    RelayNodes::Node& node = all.node(1 + step % 2);
    const NodeId other{2 - step % 2};
    const auto channel = static_cast<peer::Channel>(step / 2 % peer::kChannels);
    if (action <= 1)
      std::ignore =
          node.handlers.on_message(other, channel, action == 0 ? forged_message(in) : Bytes(in.sized16()));
    if (action == 2) all.call("request");
    if (action == 3) node.handlers.on_unreachable(other, channel);
    if (action == 4) node.full = channel;
    if (action == 5) all.timers.run_for(300'000);
    if (action == 6 && !node.received.empty()) node.received.front().respond("response", [] {});
    if (action >= 6 && !node.received.empty()) node.received.pop_front();
  }
  all.timers.run_for(61'000'000);
  for (const auto& outcome : all.outcomes) INVARIANT(outcome.has_value(), "a call outlives its deadline");
  all.outcomes.clear();
}

}  // namespace
}  // namespace queen::placement

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  const Bytes input(reinterpret_cast<const char*>(data), size);
  if (const auto request = api::decode_relayed_request(input)) {
    const auto again = api::decode_relayed_request(
        api::encode_relayed(request->http, request->http.body, request->guarded, ""));
    INVARIANT(again && again->http.body == request->http.body, "a request changes when it is relayed");
  }
  if (const auto response = api::decode_relayed_response(input)) {
    const auto again = api::decode_relayed_response(api::encode_relayed(*response));
    INVARIANT(again && again->headers == response->headers, "a response changes when it is relayed");
  }
  placement::fuzz_relays(ByteReader(input));
  return 0;
}
