#include "broker/cluster/broker_message.h"

#include <optional>

namespace queen::broker {
namespace {

// Times are added to clock readings, so they must be far from overflow.
constexpr std::int64_t kMessageTimeMaxUs = INT64_MAX / 4;

struct BrokerMessageEncoder {
  Bytes& out;

  template <class... T>
  void numbers(T... values) const {
    (append_le(out, values), ...);
  }
  void operator()(const ForwardedCommand& message) const {
    numbers(message.origin.session, message.origin.sequence, message.origin.term, message.oldest,
            message.timeout_us);
    out.append(message.command);
  }
  void operator()(const ForwardQuery& message) const {
    numbers(message.session, message.term);
    for (const std::uint64_t sequence : message.sequences) numbers(sequence);
  }
  void operator()(const ForwardOutcome& message) const {
    numbers(message.session, message.sequence, message.index.value, message.log_time_us);
    out.append(message.outcome);
  }
  void operator()(const ForwardError& message) const {
    numbers(message.session, message.sequence);
    append_sized32(out, message.error.code);
    append_sized32(out, message.error.error);
  }
  void operator()(const CallRequest& message) const {
    numbers(message.id, static_cast<std::uint8_t>(message.service));
    out.append(message.body);
  }
  void operator()(const CallResponse& message) const {
    numbers(message.id, static_cast<std::uint8_t>(message.served));
    out.append(message.body);
  }
};

// Relies on braced initialisers being evaluated in order.
std::optional<BrokerMessage> take_broker_message(ByteReader& reader) {
  const auto number = [&] { return reader.le<std::uint64_t>(); };
  const auto rest = [&] { return reader.take(reader.left()); };
  const auto time = [&] {
    const auto us = reader.le<std::int64_t>();
    if (us < 0 || us > kMessageTimeMaxUs) reader.fail();
    return us;
  };
  switch (reader.le<std::uint8_t>()) {
    case 0:
      return ForwardedCommand{{number(), number(), number()}, number(), time(), rest()};
    case 1: {
      ForwardQuery query{number(), number(), {}};
      while (reader.ok() && reader.left() > 0) query.sequences.push_back(number());
      return query;
    }
    case 2:
      return ForwardOutcome{number(), number(), EntryIndex{number()}, time(), rest()};
    case 3:
      return ForwardError{number(), number(), {Bytes(reader.sized32()), Bytes(reader.sized32())}};
    case 4:
      return CallRequest{number(), static_cast<PeerService>(reader.le<std::uint8_t>()), rest()};
    case 5:
      return CallResponse{number(), reader.boolean(), rest()};
    default:
      return std::nullopt;
  }
}

}  // namespace

Bytes encode_broker_message(const BrokerMessage& message) {
  Bytes out;
  append_le(out, static_cast<std::uint8_t>(message.index()));
  std::visit(BrokerMessageEncoder{out}, message);
  return out;
}

Result<BrokerMessage> decode_broker_message(BytesView bytes) {
  ByteReader reader(bytes);
  auto message = take_broker_message(reader);
  if (!message || !reader.done())
    return Error{Errc::invalid, "the message is malformed or needs a newer build"};
  return std::move(*message);
}

}  // namespace queen::broker
