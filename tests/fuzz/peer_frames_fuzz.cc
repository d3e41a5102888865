// Fuzzes the peer protocol. The input is used twice: as the bytes of a connection, whose frames must not
// depend on how the bytes are split, and as handshake payloads, which a fuzzer could not get past the
// checksums.
#include <cstddef>
#include <cstdint>
#include <vector>

#include "base/invariant.h"
#include "peer/detail/frame_stream.h"
#include "peer/detail/handshake.h"

namespace {

using namespace queen;
using namespace queen::peer::detail;

// Returns the payloads up to the first refusal.
std::vector<Bytes> read_stream(BytesView bytes, std::size_t step) {
  FrameStream stream(Side::acceptor, std::nullopt);
  stream.set_message_bytes_max(1 << 20);
  std::vector<Bytes> payloads;
  for (std::size_t at = 0; at < bytes.size() && stream.receive(bytes.substr(at, step)); at += step) {
    auto frame = stream.next();
    for (; frame && frame->has_value(); frame = stream.next()) payloads.push_back((*frame)->payload);
    if (!frame) break;
  }
  return payloads;
}

void check_frames(BytesView bytes, std::size_t step) {
  FrameStream writer(Side::connector, std::nullopt);
  writer.send({FrameType::message, Bytes(bytes.substr(0, kWriteBytes / 2))});
  Bytes stream;
  const bool written = writer.take_output(stream).has_value();
  stream.append(bytes);
  const std::vector<Bytes> payloads = read_stream(stream, stream.size());
  INVARIANT(written && !payloads.empty() && bytes.starts_with(payloads[0]), "a frame does not round-trip");
  INVARIANT(read_stream(stream, step) == payloads, "reads of {} bytes give other frames", step);
  read_stream(bytes, step);
}

void check_handshake(BytesView first, BytesView second) {
  const Bytes nonce(kNonceBytes, 'n');
  AcceptorHandshake acceptor({NodeId{1}, "token"}, nonce);
  const bool accepted = acceptor.receive({FrameType::hello, Bytes(first)}) &&
                        acceptor.receive({FrameType::proof, Bytes(second)});
  INVARIANT(!accepted, "the acceptor was convinced without the token");

  ConnectorHandshake connector({NodeId{2}, "token"}, {.to = NodeId{1}, .channel = peer::Channel::log}, nonce);
  const bool connected = connector.receive({FrameType::challenge, Bytes(first)}) &&
                         connector.receive({FrameType::accept, Bytes(second)});
  INVARIANT(!connected, "the connector was convinced without the token");

  ConnectorHandshake guest({NodeId{}, "token"}, {.to = NodeId{}, .lane = kGuestLane}, nonce);
  AcceptorHandshake host({NodeId{1}, "token"}, nonce);
  INVARIANT(host.receive(guest.hello()).has_value(), "the hello of a guest was refused");
  INVARIANT(!host.receive({FrameType::proof, Bytes(second)}), "a guest was admitted without the token");
  reason_name(decode_refusal(second).reason);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  if (size == 0) return 0;
  const BytesView bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  const std::size_t split = data[0];
  check_frames(bytes, split + 1);
  if (split <= bytes.size()) check_handshake(bytes.substr(0, split), bytes.substr(split));
  return 0;
}
