#include "broker/cluster/broker_message.h"

#include "wire/binary.h"

namespace queen::broker {
namespace {

// The largest time that a message between nodes may carry. Such times are added to clock readings, so they
// must be far from overflow.
constexpr std::int64_t kMessageTimeMaxUs = INT64_MAX / 4;

struct BrokerMessageFormat {
  static void layout(auto& io, wire::Is<BytesView> auto& last_field) { io.rest(last_field); }
  static void layout(auto& io, wire::Is<machine::Origin> auto& origin) {
    io(origin.session, origin.sequence, origin.term);
  }
  static void layout(auto& io, wire::Is<RequestError> auto& error) {
    io(error.code, error.error);
    io.require(error.code != ErrorCode::none);
  }

  // Every signed field of these messages is a time, so all are checked against kMessageTimeMaxUs.
  static void write(auto& out, std::int64_t us) { append_le(out.bytes(), us); }
  static void read(auto& in, std::int64_t& us) {
    us = in.bytes().template le<std::int64_t>();
    in.require(us >= 0 && us <= kMessageTimeMaxUs);
  }

  // An unknown service, which a newer build may call, is decoded without an error, so that the caller can be
  // told that this node does not serve it.
  static void write(auto& out, PeerService service) { out(static_cast<std::uint8_t>(service)); }
  static void read(auto& in, PeerService& service) {
    service = PeerService{in.template next<std::uint8_t>()};
  }

  // The list of sequence numbers is encoded without a length, and extends to the end of the message.
  static void write(auto& out, const std::vector<std::uint64_t>& sequences) {
    for (const std::uint64_t sequence : sequences) out(sequence);
  }
  static void read(auto& in, std::vector<std::uint64_t>& sequences) {
    while (in.ok() && !in.done()) in(sequences.emplace_back());
  }
};

}  // namespace

Bytes encode_broker_message(const BrokerMessage& message) {
  return wire::to_binary<BrokerMessageFormat>(message);
}

Result<BrokerMessage> decode_broker_message(BytesView bytes) {
  BrokerMessage message;
  if (!wire::read_binary<BrokerMessageFormat>(bytes, message))
    return Error{Errc::invalid, "the message is malformed or needs a newer build"};
  return message;
}

}  // namespace queen::broker
