#include "sim/cluster/peer_network.h"

namespace queen::sim {
namespace {

constexpr std::int64_t kPeerDelayUsMin = 50, kPeerLateUsMax = 300 * kMsUs;
// A reset is noticed at once, and a cut link only after a timeout.
constexpr std::int64_t kResetNoticeUsMax = 5 * kMsUs, kCutNoticeUsMax = 200 * kMsUs;
constexpr std::int64_t kReconnectUsMax = 30 * kMsUs;
constexpr std::uint64_t kHostileLossPermille = 20, kHostileDuplicatePermille = 50;

}  // namespace

SimTransport::SimTransport(PeerNetwork& network, NodeId self, std::function<bool()> muted, std::size_t port)
    : network_(network),
      self_(self),
      port_(port),
      muted_(std::move(muted)),
      lane_(network.scheduler_, network.clock_, "queen-peer") {}

SimTransport*& SimTransport::listener(NodeId node) {
  return network_.listeners_.at(port_).at(node.value - 1);
}

SimTransport::Connection& SimTransport::connection(NodeId to, peer::Channel channel) {
  return connections_.at(to.value - 1)[static_cast<std::size_t>(channel)];
}

void SimTransport::start(Handlers handlers) {
  handlers_ = std::move(handlers);
  listener(self_) = this;
}

bool SimTransport::send(NodeId to, peer::Channel channel, Bytes message) {
  if (listener(self_) != this || muted_()) return false;
  if (network_.scheduler_.now_us() < connection(to, channel).refused_until_us) return false;
  if (const auto& observe = network_.on_send[port_]) observe(self_, to, channel, message);
  SimTransport* receiver = listener(to);
  const bool cut = network_.is_cut(self_, to);
  if (cut || receiver == nullptr || network_.happens(network_.faults.broken_permille)) {
    fail(to, channel, cut ? kCutNoticeUsMax : kResetNoticeUsMax);
    return true;
  }
  connection(to, channel).open = true;
  if (network_.faults.hostile) {
    if (network_.happens(kHostileLossPermille)) return true;
    if (network_.happens(kHostileDuplicatePermille))
      receiver->receive_at(arrival_us(to, channel), self_, channel, message);
  }
  receiver->receive_at(arrival_us(to, channel), self_, channel, std::move(message));
  return true;
}

std::int64_t SimTransport::arrival_us(NodeId to, peer::Channel channel) {
  const PeerFaults& faults = network_.faults;
  const std::int64_t held_us = network_.link(self_, to).held_until_us[static_cast<std::size_t>(channel)];
  const std::int64_t delay_us_max =
      network_.happens(faults.late_permille) ? kPeerLateUsMax : faults.delay_us_max;
  const std::int64_t at_us =
      std::max(network_.scheduler_.now_us(), held_us) + network_.rng_.between(kPeerDelayUsMin, delay_us_max);
  std::int64_t& last_us = connection(to, channel).last_arrival_us;
  return faults.hostile ? at_us : last_us = std::max(last_us, at_us);
}

void SimTransport::receive_at(std::int64_t at_us, NodeId from, peer::Channel channel, Bytes message) {
  lane_.post_at(at_us, [this, from, channel, message = std::move(message)]() mutable {
    if (network_.is_cut(from, self_)) {
      if (SimTransport* sender = listener(from)) sender->fail(self_, channel, kCutNoticeUsMax);
      return;
    }
    const Status received = handlers_.on_message(from, channel, std::move(message));
    if (received) return;

    // A node closes the connection on which it has refused a message.
    if (SimTransport* sender = listener(from)) sender->fail(self_, channel, kResetNoticeUsMax);
    if (!network_.histories_may_differ || !received.error().what.starts_with("other_cluster"))
      network_.trace_.violate("nodes accept each other's messages", "{} to {}: {}", from.value, self_.value,
                              received.error().what);
  });
}

void SimTransport::fail(NodeId to, peer::Channel channel, std::int64_t notice_us_max) {
  if (std::exchange(connection(to, channel).failing, true)) return;
  lane_.post_after(network_.rng_.between(0, notice_us_max), [this, to, channel] {
    Connection& failed = connection(to, channel);
    failed.failing = failed.open = false;
    failed.refused_until_us = network_.scheduler_.now_us() + network_.rng_.between(0, kReconnectUsMax);
    handlers_.on_unreachable(to, channel);
  });
}

void SimTransport::stop() {
  lane_.stop();
  if (listener(self_) != this) return;
  listener(self_) = nullptr;
  for (SimTransport* other : network_.listeners_[port_]) {
    for (std::size_t number = 0; other != nullptr && number < peer::kChannels; ++number) {
      const auto channel = static_cast<peer::Channel>(number);
      if (other->connection(self_, channel).open) other->fail(self_, channel, kCutNoticeUsMax);
    }
  }
}

void SimTransport::freeze(std::int64_t us) {
  lane_.shared_lane()->frozen_until = network_.scheduler_.now_us() + us;
}

void PeerNetwork::cut(NodeId from, NodeId to, std::int64_t us) {
  std::int64_t& until_us = link(from, to).cut_until_us;
  until_us = std::max(until_us, scheduler_.now_us() + us);
}

void PeerNetwork::hold(NodeId from, NodeId to, peer::Channel channel, std::int64_t us) {
  std::int64_t& until_us = link(from, to).held_until_us[static_cast<std::size_t>(channel)];
  until_us = std::max(until_us, scheduler_.now_us() + us);
}

void PeerNetwork::heal() {
  faults = {};
  links_ = {};
}

}  // namespace queen::sim
